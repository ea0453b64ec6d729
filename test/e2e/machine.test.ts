/**
 * Follows docs/machines.md word for word on three bare hosts: one with root, one with a password
 * for sudo, and one with sudo behind a jump host. Between the sections, it tests the refusals.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { testFirstHour } from './first-hour.ts'
import { followSection } from './guide.ts'
import { BareHosts, PASSWORD } from './machine-hosts.ts'

const GUIDE = readFileSync(join(import.meta.dirname, '../../docs/machines.md'), 'utf8')
const ADD = /^tsswarm machine add --manager .*$/m.exec(GUIDE)?.[0] ?? ''
const NET = { prefix: 'machines', number: 254 }
const NODES = ['a', 'b', 'c'] as const
const unread = GUIDE.split(/^## /m).slice(1)
let hosts: BareHosts

beforeAll(() => {
  hosts = new BareHosts(NET, [...NODES, 'gate'], 'disk')
  return hosts.start()
})

afterAll(() => hosts.close())

async function type(script: string): Promise<string> {
  const { status, output } = await hosts.runInTerminal(script)
  expect(status, output).toBe(0)
  return output
}

function follow(title: string): Promise<string> {
  return followSection(unread, title, { folder: hosts.home, run: type })
}

async function fail(script: string, input = ''): Promise<string> {
  const { status, output } = await hosts.runScript(script, input)
  expect(status, output).toBe(1)
  return output
}

function readContexts(): string {
  return readFileSync(join(hosts.home, '.config/tsswarm/contexts.json'), 'utf8')
}

function dropInput(name: 'b' | 'c', rule: string): void {
  hosts.runOn(
    name,
    `nft 'table ip wall { chain input { type filter hook input priority 0; ${rule} drop; }; }'`,
  )
}

test('an unknown host key is refused without a terminal, although the configuration accepts it', async () => {
  expect(await fail(ADD)).toMatch(/a\.example\.com: cannot log in, because a host key is unknown/)
  expect(hosts.countLogins('a')).toBe(0)
})

test('each question is asked once, and blocked ports are named before anything is installed', async () => {
  dropInput('b', 'tcp dport 7946')
  dropInput('c', `ip saddr ${hosts.addressOf('a')} udp dport 4789`)

  const { status, output } = await hosts.runInTerminal(ADD)

  for (const name of ['b', 'c'] as const) hosts.runOn(name, 'nft delete table ip wall')
  expect(status, output).toBe(1)
  expect(output.match(/(?<=authenticity of host ')\w+|\byes$|Password for sudo/gm)).toEqual([
    ...['a', 'yes', 'b', 'yes', 'gate', 'yes', 'c', 'yes'],
    'Password for sudo',
  ])
  expect(output).toMatch(
    /^admin@b.example.com: root@a.example.com, deploy@c.example.com cannot reach 7946\/tcp at .*\n {2}Fix: allow 7946\/tcp .* in the host's firewall/m,
  )
  expect(output).toMatch(/^deploy@c.example.com: root@a.example.com cannot reach 4789\/udp at /m)
  expect(output.match(/Fix:/g)).toHaveLength(2)
  for (const name of NODES) {
    expect(hosts.runOn(name, 'ls -A /opt')).toBe('')
    expect(hosts.countLogins(name)).toBe(1)
  }
})

test('a host without systemd, a missing password and a wrong one are refused with the fix', async () => {
  const add = 'tsswarm machine add admin@b.example.com admin@gate.example.com'

  expect(await fail(add, `${PASSWORD}\n`)).toMatch(
    /gate.example.com: it does not run systemd\n {2}Fix/,
  )
  expect(await fail(add)).toContain('sudo needs the password of admin')
  expect(await fail(add, 'wrong\n')).toContain('sudo does not accept this password')
})

test('Create a swarm', async ({ task }) => {
  const output = await follow(task.name)

  expect(output).toMatch(/^c +deploy@c.example.com +[\d.]+ +Manager +Ready /m)
  expect(output.match(/Ready +Active +(?:Leader|Reachable)/g)).toHaveLength(3)
  expect(output).toMatch(/Where should the backups go.*nothing is backed up yet: .*--backup-to/s)
  expect(JSON.parse(readContexts()).contexts[0].addresses).toHaveLength(3)
  for (const text of [output, readFileSync(join(hosts.folder, 'b.sudo.log'), 'utf8')])
    expect(text).not.toMatch(/secret|SWMTKN/)
  expect(hosts.runOn('b', 'ls -A /opt')).toBe('tsswarm\n')
})

test('a second run changes nothing', async () => {
  const look = (): readonly string[] => [
    readContexts(),
    hosts.runOn('a', "tsswarm node inspect --format '{{.ID}} {{json .Spec}}' a b c"),
    ...NODES.map((name) =>
      hosts.runOn(name, 'systemctl show -p MainPID tsswarm; stat -c %y /opt /etc/group'),
    ),
  ]
  const before = look()
  const logins = NODES.map((name) => hosts.countLogins(name))

  const output = await type(ADD)

  expect(output.match(/is in the swarm already/g)).toHaveLength(3)
  expect(look()).toEqual(before)
  expect(NODES.map((name) => hosts.countLogins(name) - 1)).toEqual(logins)
})

test('a member of one swarm does not join another', async () => {
  expect(
    await fail('tsswarm machine add --context other deploy@gate.example.com root@a.example.com'),
  ).toMatch(/^root@a.example.com: it belongs to another swarm/m)
})

// A step waits for mirrors and backups, which take minutes on a busy machine.
describe('the first hour', { timeout: 600_000 }, () => testFirstHour(() => hosts, NET))

test('Log in to a machine', async ({ task }) => {
  expect(await follow(task.name)).toMatch(/% \/var\/lib$/m)
  expect(await hosts.runScript("tsswarm machine ssh b 'hostname; exit 7'")).toEqual({
    status: 7,
    output: 'b\n',
  })
})

test('the last managers and the only copy of a volume are not removed', async () => {
  hosts.runOn('c', 'tsswarm volume create notes')
  await expect.poll(() => hosts.runOn('a', 'tsswarm volume status')).toContain('notes')

  expect(await fail('tsswarm machine rm --force a b c')).toContain('would have no manager')
  expect(await fail('tsswarm machine rm c')).toMatch(/^c: it has its own volume notes/m)

  hosts.runOn('c', 'tsswarm volume rm notes')
  await expect.poll(() => hosts.runOn('a', 'tsswarm volume status')).not.toContain('notes')
})

test('Remove a machine', async ({ task }) => {
  await follow(task.name)

  expect(hosts.runOn('a', "tsswarm node ls --format '{{.Hostname}}'")).toBe('a\nb\n')
  expect(hosts.runOn('c', "tsswarm info --format '{{.Swarm.LocalNodeState}}'")).toBe('inactive\n')
  expect(readContexts()).not.toContain('c.example.com')
})

test('Add more machines', async ({ task }) => {
  const output = await follow(task.name)

  expect(output).toMatch(/testing the ports.*^c +deploy@c.example.com +[\d.]+ +Worker +Ready /ms)
  expect(output).not.toMatch(/uploading|installing/)
  expect(hosts.runOn('a', "tsswarm node inspect --format '{{.Spec.Labels.disk}}' c")).toBe('ssd\n')
  expect(JSON.parse(readContexts()).contexts[0].addresses).toHaveLength(2)
  expect(unread.join('')).not.toContain('```sh')
})
