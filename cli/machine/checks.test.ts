/** Tests how the facts of a host are read and judged, and that each failed check names its fix. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { hostname } from 'node:os'
import { expect, onTestFinished, test } from 'vitest'
import { readHostMemoryBytes } from '../../node/host/memory.ts'
import {
  type Candidate,
  chooseAddress,
  formatProblems,
  judgeHosts,
  listMemoryWarnings,
  type Plan,
} from './checks.ts'
import { FACTS_SCRIPT, parseFacts } from './facts.ts'
import { judgePaths, listPaths, listPorts, type Peer } from './port-checks.ts'

const GOOD = `words from a start-up file
seconds=1000
system=Linux
processor=aarch64
kernel=6.1.0-18-arm64
hostname=a
libc=glibc 2.36
systemd=yes
disk=/opt /dev/mapper/my disk 9000000 1000 8000000 1% /
address=2: eth0    inet 203.0.113.5/24 brd 203.0.113.255 scope global eth0
address=3: docker0    inet 172.17.0.1/16 scope global docker0
tcp=0016
udp=0949
`
const PRIVATE = 'address=4: eth1    inet 10.1.0.5/24 scope global eth1'
const PLAN: Plan = {
  nodes: [{ ID: 'n1', Description: { Hostname: 'old' } }],
  ports: listPorts(0),
  network: undefined,
}

/** The facts were gathered in the two seconds after second 1000. A later line replaces a fact. */
function hostWith(lines: string, serverIp = '203.0.113.5'): Candidate {
  const facts = parseFacts(GOOD + lines, { fromMs: 1_000_000, untilMs: 1_002_000 })
  return { name: 'root@a', facts, serverIp }
}

function inSwarm(state: string, id = 'n2'): string {
  return `identity=yes\ntcp=0949\ninfo={"Swarm":{"LocalNodeState":"${state}","NodeID":"${id}"}}`
}

test.each([
  '',
  'kernel=5.10.0',
  'kernel=10.1-rc1',
  'libc=glibc 2.28',
  'seconds=1012',
  'seconds=989',
  'firewall=ufw',
  'memory=470000\nmemory-limit=max\nmemory-limit=',
  'info={"Swarm":{"LocalNodeState":"inactive","NodeID":""}}',
  `${inSwarm('active', 'n1')}\nhostname=old`,
])('a host with %j passes', (lines) => {
  expect(judgeHosts([hostWith(lines)], PLAN)).toEqual([])
})

test.each([
  ['system=FreeBSD\nlibc=', 'it runs FreeBSD', 'Linux'],
  ['processor=armv7l', 'armv7l', '64-bit'],
  ['kernel=5.9.16', 'Linux 5.9.16', 'upgrade the kernel to 5.10'],
  ['kernel=4.18.0-553.el8', 'Linux 4.18', 'upgrade the kernel'],
  ['libc=', 'glibc', 'Debian'],
  ['libc=glibc 2.17', 'glibc 2.28', 'Debian'],
  ['systemd=', 'systemd', 'by hand'],
  ['missing=tar', 'no tar', 'the package tar'],
  ['seconds=1013', '11 s ahead of', 'timedatectl'],
  ['seconds=988', '11 s behind', 'timedatectl'],
  ['disk=/var/lib/tsswarm /dev/vdb 900000 1000 512000 90% /var', '/var/lib/tsswarm', 'enlarge'],
  ['memory=204800', 'it has only 200MiB of memory', 'give it 1 GB'],
  ['memory=8000000\nmemory-limit=268435456', 'cgroup allows only 256MiB', 'raise that limit'],
  ['tcp=1F0A', '7946/tcp', 'ss -lnp --tcp sport = :7946'],
  ['udp=12B5', '4789/udp', 'ss -lnp --udp sport = :4789'],
  ['docker-swarm=yes\ntcp=0949', 'Docker swarm', 'docker swarm leave'],
  [inSwarm('active'), 'another swarm', 'tsswarm leave --force'],
  [inSwarm('locked', ''), 'locked', 'tsswarm swarm unlock'],
  [inSwarm('pending', ''), 'still joining or restoring', 'again in a minute'],
  ['identity=yes\ninfo=', 'no daemon answers', 'systemctl start tsswarm'],
  ['hostname=old', 'another node with the name old', 'tsswarm machine rm old'],
])('a host with %j fails', (lines, cause, fix) => {
  expect(judgeHosts([hostWith(lines)], PLAN)).toEqual([
    { host: 'root@a', cause: expect.stringContaining(cause), fix: expect.stringContaining(fix) },
  ])
})

test.each([
  ['', undefined],
  ['memory=868000\nmemory-limit=9223372036854771712', undefined],
  ['memory=8000000\nmemory-limit=1000000000', undefined],
  ['memory=471040', 'it has only 460MiB of memory'],
  ['memory=8000000\nmemory-limit=536870912', 'its cgroup allows only 512MiB of memory'],
])('a host with %j gets the warning %j', (lines, cause) => {
  expect(listMemoryWarnings(hostWith(lines).facts)).toEqual(
    cause === undefined ? [] : [expect.stringContaining(cause)],
  )
})

test('two hosts cannot have one name', () => {
  const problems = judgeHosts([hostWith(''), { ...hostWith(''), name: 'b' }], PLAN)

  expect(formatProblems(problems)).toMatch(/^b: .* of root@a\n {2}Fix: .*hostnamectl[^\n]*$/)
})

test.each([
  [PRIVATE, '203.0.113.5', undefined, '203.0.113.5'],
  ['', '127.0.0.1', undefined, '203.0.113.5'],
  ['', '2001:db8::5', undefined, '203.0.113.5'],
  [PRIVATE, '127.0.0.1', undefined, undefined],
  [PRIVATE, '203.0.113.5', 'eth1', '10.1.0.5'],
  [PRIVATE, '203.0.113.5', '10.0.0.0/8', '10.1.0.5'],
  [PRIVATE, '203.0.113.5', '10.1.0.5', '10.1.0.5'],
  [PRIVATE, '203.0.113.5', '10.2.0.0/16', undefined],
  [PRIVATE, '203.0.113.5', '10.0.0.0/33', undefined],
])('with %j, SSH to %s and the network %s, the address is %s', (lines, ip, network, expected) => {
  const host = hostWith(lines, ip)

  expect(chooseAddress(host, network)).toBe(expected)
  expect(judgeHosts([host], { ...PLAN, network }).map(({ fix }) => fix)).toEqual(
    expected === undefined ? [expect.stringContaining('--advertise-addr')] : [],
  )
})

test('the script reports the facts of this machine', async () => {
  const server = createServer().listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const address = server.address()

  const fromMs = Date.now()
  const script = `tsswarm() { :; }; timeout() { printf %s '"a\\nb"'; }\n${FACTS_SCRIPT}`
  const output = execFileSync('sh', ['-c', script], { encoding: 'utf8' })
  const facts = parseFacts(output, { fromMs, untilMs: Date.now() })

  expect(facts).toMatchObject({ hostname: hostname(), clockAheadMs: 0, info: 'a\nb' })
  expect(facts.disks.map(({ folder }) => folder)).toEqual(['/opt', '/var/lib/tsswarm'])
  if (process.platform === 'linux') expect(facts.memory.bytes).toBe(readHostMemoryBytes())
  if (process.platform === 'linux' && typeof address === 'object')
    expect(facts.usedPorts).toContain(`${address?.port}/tcp`)
})

const NEW: Peer = { name: 'new', ip: '10.0.0.9', isNew: true, canSend: true, firewall: '' }
const NEAR: Peer = { ...NEW, name: 'near', ip: '10.0.0.1', isNew: false }
const FAR: Peer = { ...NEAR, name: 'far', ip: '10.0.0.2', canSend: false }

test('a new host is probed towards all managers, and from the one with a login', () => {
  const paths = listPaths([NEW, NEAR, FAR], listPorts(7789))

  expect(paths.map(({ from, to, port }) => `${from.name} ${to.name} ${port}`)).toEqual([
    ...['new near 2377/tcp', 'new near 7946/tcp', 'new far 2377/tcp', 'new far 7946/tcp'],
    ...['near new 2377/tcp', 'near new 7946/tcp', 'near new 7789/udp'],
  ])
})

test.each([
  ['ufw', "run 'ufw allow 2377/tcp && ufw allow 4789/udp'"],
  ['firewalld', '--add-port=2377/tcp --add-port=4789/udp && firewall-cmd --reload'],
  ['rules', "allow 2377/tcp, 4789/udp from 10.0.0.1 in the host's firewall"],
  ['', 'security group'],
])('the fix for blocked ports fits the firewall %j', (firewall, fix) => {
  const to = { ...NEW, firewall }

  expect(judgePaths(['2377/tcp', '4789/udp'].map((port) => ({ from: NEAR, to, port })))).toEqual([
    {
      host: 'new',
      cause: 'near cannot reach 2377/tcp, 4789/udp at 10.0.0.9',
      fix: expect.stringContaining(fix),
    },
  ])
})
