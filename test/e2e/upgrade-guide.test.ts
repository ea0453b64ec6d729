/**
 * Follows docs/upgrades.md word for word on five hosts with systemd, which were set up by hand with
 * the archive of the latest release. The managers are locked by a key. All the time, 50 requests a
 * second go to a published port, and 50 to a service's name. None may fail, and no task may restart.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { createInterface } from 'node:readline'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { buildImage, busyboxLayer, formatOciArchive } from '../../deploy/quickstart/image.ts'
import { LAST_RELEASE, makeReleasedArchive } from '../released-tree.ts'
import { followSection } from './guide.ts'
import { BareHosts, type Name } from './machine-hosts.ts'
import { firstLine } from './namespaces.ts'
import { buildOwnArchive } from './release-archive.ts'

const GUIDE = readFileSync(join(import.meta.dirname, '../../docs/upgrades.md'), 'utf8')
const LOAD = join(import.meta.dirname, 'steady-load/main.ts')
const NODES = ['a', 'b', 'c', 'd', 'e'] as const
const BROKEN = '29.0.0+broken'
const PORT = 8_087
const SLOW_MS = 900_000
const SERVE = `echo hello from task >/tmp/index.html; httpd -h /tmp
i=0; while :; do i=$((i+1)); echo $i; sleep 0.5; done`
/** A program that starts nothing, and that only SIGKILL ends. */
const HANG = `console.log('stuck'); process.on('SIGTERM', () => {}); setInterval(() => {}, 1e6)`
const INSTALL = `printf '[Journal]\\nReadKMsg=no\\nAudit=\\n' >/etc/systemd/journald.conf
setsid -f /lib/systemd/systemd-journald </dev/null >/dev/null 2>&1
until [ -S /run/systemd/journal/stdout ]; do sleep 0.1; done
mkdir -p /var/lib/tsswarm/images; cp $1/web.tar /var/lib/tsswarm/images
$1/old/deploy/install.sh
until tsswarm info >/dev/null 2>&1; do sleep 0.5; done`

const hosts = new BareHosts({ prefix: 'upgrade', number: 252 }, NODES)
const unread = GUIDE.split(/^## /m).filter((section) => section.includes('```sh'))
const clients: ChildProcess[] = []
const failures: string[] = []
let old = ''
/** The released version as its command prints it. `old` is the form that Docker's clients see. */
let oldOwn = ''
let version = ''
let containers = ''
let token = ''
let unlockKey = ''

async function run(script: string, status = 0): Promise<string> {
  const session = await hosts.runScript(`cd; ${script}`)
  expect(session.status, session.output).toBe(status)
  return session.output
}

function follow(title: string): Promise<string> {
  const at = unread.findIndex((section) => section.startsWith(`${title}\n`))
  return followSection(unread.splice(at, 1), title, { folder: hosts.home, run })
}

function listVersions(): readonly string[] {
  const format = '{{.Hostname}} {{.Status}} {{.EngineVersion}}'
  const rows = hosts.runOn('b', `tsswarm node ls --format '${format}' | sort`).trim().split('\n')
  return rows.map((row) => row.replace(/^\w Ready /, ''))
}

/** Lists the tasks of the swarm, and the processes of all containers. */
function listContainers(): string {
  const processes = "grep -lsa 'httpd -h /tm[p]' /proc/[0-9]*/cmdline | while read -r f; do"
  const firsts = `${processes} grep -s '^NSpid.*\\s1$' \${f%/*}/status || true; done`
  return [
    hosts.runOn('b', "tsswarm service ps --format '{{.ID}} {{.DesiredState}}' web | sort"),
    ...NODES.map((name) => hosts.runOn(name, firsts)),
  ].join('')
}

async function startClient(network: string, host: string, port: number): Promise<void> {
  const args = [`--net=${network}`, process.execPath, LOAD, host, String(port), '10']
  const client = spawn('nsenter', args, { stdio: ['pipe', 'pipe', 'inherit'] })
  clients.push(client)
  expect(await firstLine(client)).toBe('ready')
  createInterface(client.stdout).on('line', (line) => failures.push(line))
}

function writeFiles(own: string, released: string): void {
  const image = buildImage({
    name: 'web:1',
    layers: [busyboxLayer()],
    config: { Cmd: ['/bin/sh', '-c', SERVE], Env: ['PATH=/bin'] },
  })
  writeFileSync(join(hosts.home, 'web.tar'), formatOciArchive([image]))
  writeFileSync(join(hosts.home, 'install'), INSTALL)
  mkdirSync(join(hosts.home, 'release'))
  symlinkSync(own, join(hosts.home, 'release', basename(own)))
  symlinkSync(released, join(hosts.home, 'old.tar.gz'))
  const script = `mkdir old new; tar -xzf old.tar.gz -C old --strip-components=1
    tar -xzf "$1" -C new; cd new/*; sed -i 's/${version}/${BROKEN}/' package.json
    echo "$2" | tee node/main.js >node/keeper/main.js
    cd ..; tar -c * | gzip -1 >../broken.tar.gz`
  execFileSync('sh', ['-ec', script, 'sh', own, HANG], { cwd: hosts.home })
}

beforeAll(async () => {
  const [own] = await Promise.all([buildOwnArchive(), hosts.start()])
  version = own.version
  writeFiles(own.path, makeReleasedArchive(LAST_RELEASE))
  await run(`ssh-keyscan -t ed25519 ${NODES.map((name) => `${name}.example.com`).join(' ')} >.ssh/known_hosts
    echo ${NODES.join(' ')} | xargs -n 1 -P 5 sh -c 'ssh -n root@$0.example.com sh -e $HOME/install $HOME'`)
  hosts.runOn('a', `tsswarm init --autolock --snapshot-interval 5 --advertise-addr eth0`)
  for (const name of NODES.slice(1)) {
    const key = hosts.runOn('a', `tsswarm join-token -q ${name < 'd' ? 'manager' : 'worker'}`)
    hosts.runOn(name, `tsswarm join --token ${key.trim()} ${hosts.addressOf('a')}:2377`)
  }
  hosts.runOn(
    'a',
    `tsswarm network create front; printf secret | tsswarm secret create token -
    tsswarm service create -q --name web --mode global --network front --secret token --publish ${PORT}:80 web:1
    tsswarm service create -d --name shop_idle --label com.docker.stack.namespace=shop --replicas 0 web:1
    tsswarm volume update notes --standbys 1 --interval 20s --size 256m
    tsswarm service create -q --name notes --mount source=notes,target=/notes --stop-signal KILL web:1 sleep 1d
    tsswarm task exec notes.1 sh -c 'echo old >/notes/a'
    tsswarm run --detach --name solo web:1`,
  )
  token = hosts.runOn('a', 'tsswarm token create ci --role deploy --stack shop 2>&-').trim()
  unlockKey = hosts.runOn('a', 'tsswarm swarm unlock-key -q').trim()
  containers = listContainers()
  old = listVersions()[0] ?? ''
  oldOwn = `1.0.0+${old.split('.').at(-1)}`
  expect(containers.match(/Running|NSpid/g)).toHaveLength(11)
  await Promise.all(
    NODES.map(async (name) => {
      const task = `tsswarm inspect --format '{{.State.Pid}}' $(tsswarm ps -q --filter name=web)`
      await startClient(hosts.findNetwork(name, Number(hosts.runOn(name, task))), 'web', 80)
      await startClient('/proc/self/ns/net', hosts.addressOf(name), PORT)
    }),
  )
}, SLOW_MS)

afterEach(() => {
  expect(failures.splice(0)).toEqual([])
  expect(listContainers()).toBe(containers)
})

afterAll(() => {
  for (const client of clients) client.kill()
  return hosts.close()
})

test('Save the machines', async ({ task }) => {
  await follow(task.name)

  expect(old).not.toBe(version)
  expect(listVersions()).toEqual([old, old, old, old, old])
})

test('a login that reaches another node is refused before anything is uploaded', async () => {
  const config = join(hosts.home, '.ssh', 'config')
  writeFileSync(config, 'Host e.example.com\n  HostName d.example.com\n')

  const output = await run('tsswarm upgrade --allow-unsigned release/*', 1).finally(() =>
    writeFileSync(config, ''),
  )

  expect(output).toMatch(/^e: its SSH address leads to the host d, /m)
  expect(output).not.toContain('uploading')
})

test('a broken version stops at the first node and is taken back', async () => {
  const output = await run('tsswarm upgrade --allow-unsigned --timeout 5s broken.tar.gz', 1)

  expect(output.match(/^\w(?=: installing)/gm)).toEqual(['d'])
  expect(output).toMatch(/not healthy after 5 s\n.*^ {2}stuck$.*^d is healthy with /ms)
  expect(output).toContain(`d is healthy with ${oldOwn} again`)
  expect(listVersions()).toEqual([old, old, old, old, old])
  expect(hosts.runOn('d', 'tsswarm --version')).toContain(` ${oldOwn}\n`)
  for (const name of NODES) expect(hosts.runOn(name, 'ls -A /opt')).toBe('tsswarm\n')
})

test(
  'Leave out a node',
  async ({ task }) => {
    const output = await follow(task.name)

    expect(output.match(/^\w(?=: runs )/gm)?.join('')).toMatch(/^de(?:bc|cb)$/)
    expect(output).not.toContain(unlockKey)
    expect(listVersions()).toEqual([old, version, version, version, version])
  },
  SLOW_MS,
)

test('a token keeps its limits between the two versions', () => {
  for (const name of ['a', 'b'] satisfies Name[]) {
    const update = `TSSWARM_TOKEN=${token} tsswarm service update -d --label-add by=${name}`
    expect(hosts.runOn(name, `${update} shop_idle 2>&1`)).toBe('shop_idle\n')
    expect(hosts.runOn(name, `! ${update} web 2>&1`)).toMatch(/not found|no such/i)
  }
})

test('without the command, the last manager takes a crashed version back, and reads its snapshot', async () => {
  const listSnapshots = (): string => hosts.runOn('a', 'find /var/lib/tsswarm/raft -name "*snap*"')
  await run(`tsswarm upgrade --allow-unsigned --monitor 1h release/* >log 2>&1 &
    until grep -q 'a: is healthy' log; do kill -0 $! || { cat log; exit 1; }; sleep 0.2; done
    kill -9 $!`)
  expect(listVersions()).toEqual([version, version, version, version, version])
  // The migration would write the reach of the service into its spec.
  expect(hosts.runOn('b', 'tsswarm service inspect web')).not.toContain('swarm-ports')
  const snapshots = listSnapshots()
  await expect
    .poll(() => {
      hosts.runOn('a', 'tsswarm node update --label-add at=$(date +%N) a')
      return listSnapshots()
    })
    .not.toBe(snapshots)

  hosts.runOn('a', 'systemctl kill --kill-who=main --signal=KILL tsswarm')

  await expect.poll(listVersions, { timeout: 120_000 }).toContain(old)
  expect(hosts.runOn('a', 'tsswarm --version')).toContain(` ${oldOwn}\n`)
  expect(hosts.runOn('a', 'tsswarm secret ls')).toContain(' token ')
})

test('Upgrade the swarm', async ({ task }) => {
  const output = await follow(task.name)

  expect(output.match(/has this version already/g)).toHaveLength(4)
  expect(listVersions()).toEqual([version, version, version, version, version])
})

test('After the upgrade', async ({ task }) => {
  await follow(task.name)

  expect(unread).toEqual([])
})

test('new tasks work with the old ones, no line of output is lost, and nothing is left', async () => {
  const look = 'cat /run/secrets/token; wget -qO- web'
  const flags = '--mode global-job --restart-condition none --network front --secret token'
  hosts.runOn('a', `tsswarm service create -q --name late ${flags} web:1 sh -c '${look}'`)

  const late = hosts.runOn('a', 'tsswarm service logs --raw late')
  expect(late).toBe('secrethello from task\n'.repeat(5))
  const log = hosts.runOn('a', 'tsswarm service logs web')
  for (const name of NODES) {
    const lines = log.match(new RegExp(`(?<=@${name} +\\| ).*`, 'g')) ?? []
    expect(lines.length).toBeGreaterThan(100)
    expect(lines).toEqual(lines.map((_, at) => String(at + 1)))
    await expect.poll(() => hosts.runOn(name, 'nft list tables')).not.toContain('stand-in')
  }
  for (const client of clients) client.stdin?.end()
  await Promise.all(clients.map((client) => once(client, 'close')))
  const counts = failures.splice(-clients.length)
  expect(counts).toEqual(clients.map(() => expect.stringMatching(/^calls \d{3,}$/)))
})

test('a volume moves to the standby that the old version has made', () => {
  const script = `tsswarm task exec notes.1 sh -c 'echo new >>/notes/a'
    tsswarm volume promote notes 2>&1; tsswarm task exec notes.1 cat /notes/a`

  expect(hosts.runOn('a', script)).toMatch(/ moved from .*^old\nnew$/ms)
})

test('the old version does not get the newer store, and refuses it if it is put back by hand', async () => {
  expect(await run('tsswarm upgrade --allow-unsigned old.tar.gz', 1)).toContain(
    'cannot read their store',
  )

  const unlock = `until echo ${unlockKey} | tsswarm swarm unlock; do sleep 0.5; done 2>&1`
  hosts.runOn(
    'c',
    `/opt/tsswarm/previous/deploy/install.sh --no-start; systemctl restart tsswarm
    until journalctl -u tsswarm | grep -E 'upgrade first|the cluster needs version'; do
      echo ${unlockKey} | tsswarm swarm unlock 2>&1 || sleep 0.5
    done`,
  )
  hosts.runOn('c', `/opt/tsswarm/${version}/deploy/install.sh 2>&1; ${unlock}`)

  await expect.poll(listVersions).toEqual([version, version, version, version, version])
  expect(hosts.runOn('c', 'tsswarm secret ls')).toContain('token')
})
