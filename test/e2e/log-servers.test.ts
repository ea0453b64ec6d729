/**
 * Tests log drivers against the servers they target: rsyslog over TLS, the systemd journal, and a
 * Fluentd forward server that decodes messages with an independent library. The servers run only
 * during this test and keep their files and sockets in its temporary directory.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type Host, TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { TestAuthority } from '../client-certificate.ts'
import { type Cluster, openCluster, serviceSpec } from './cluster.ts'
import { installSdkPackages, SDK } from './sdk-packages.ts'

const NUMBER = 50
/** This machine's address on its link to the simulated hosts. The log servers listen there. */
const ADDRESS = `198.18.${80 + 2 * NUMBER - 1}.1`
const SYSLOG_PORT = 6514
const JOURNALD = '/lib/systemd/systemd-journald'
const WAIT = { timeout: 60_000, interval: 100 }

const folder = mkdtempSync('/var/tmp/tsswarm-log-servers-')
const servers: ChildProcess[] = []
let cluster: Cluster
let manager: Host

beforeAll(async () => {
  await installSdkPackages()
  for (const name of ['systemd', 'log', 'etc']) mkdirSync(join(folder, name))
  const launcher = join(folder, 'tsswarm')
  writeFileSync(launcher, `#!/bin/sh\nexec ${inJournal()} ${TSSWARM} "$@"\n`)
  chmodSync(launcher, 0o755)
  startJournal()
  cluster = await openCluster(NUMBER, { hosts: 1, managers: 1, program: launcher })
  manager = cluster.host(1)
})

afterAll(async () => {
  cluster?.close()
  for (const server of servers) await end(server)
  rmSync(folder, { recursive: true })
})

test.each(['rfc5424micro', 'rfc3164'])(
  'syslog over TLS: rsyslog reads the format %s',
  async (format) => {
    const output = join(folder, 'syslog')
    await startSyslog(output)
    await run('syslog', {
      'syslog-address': `tcp+tls://${ADDRESS}:${SYSLOG_PORT}`,
      'syslog-tls-ca-cert': join(folder, 'ca.pem'),
      'syslog-facility': 'local3',
      'syslog-format': format,
      tag: 'shop',
    })

    await vi.waitFor(() => expect(readFileSync(output, 'utf8')).toContain('second'), WAIT)
    expect(readFileSync(output, 'utf8').split('\n').slice(0, 2)).toEqual([
      'local3 info h1 shop: first: ü [1]',
      'local3 err h1 shop: second',
    ])
  },
)

test('journald: the journal finds the lines of a service', async () => {
  await run('journald', { tag: 'shop', labels: 'tier' })

  const read = (...fields: readonly string[]): readonly unknown[] =>
    execFileSync('journalctl', ['-D', join(folder, 'log', 'journal'), '-o', 'json', ...fields], {
      encoding: 'utf8',
    })
      .split('\n')
      .filter((line) => line !== '')
      .map((line) => JSON.parse(line))
  const lines = [
    { MESSAGE: 'first: ü [1]', PRIORITY: '6', IMAGE_NAME: 'hello:1', TIER: 'front' },
    { MESSAGE: 'second', PRIORITY: '3', SYSLOG_IDENTIFIER: 'shop' },
  ]
  await vi.waitFor(() => expect(read('CONTAINER_TAG=shop')).toMatchObject(lines), WAIT)
})

test('fluentd: each line is an event, and is acknowledged', async () => {
  const server = spawn(process.execPath, [join(SDK, 'forward-server.mjs'), ADDRESS], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  onTestFinished(() => void server.kill())
  const received: unknown[] = []
  createInterface(server.stdout).on('line', (line) => received.push(JSON.parse(line)))
  await vi.waitFor(() => expect(received).toHaveLength(1), WAIT)
  await run('fluentd', {
    'fluentd-address': `${ADDRESS}:${received[0]}`,
    'fluentd-request-ack': 'true',
    'fluentd-sub-second-precision': 'true',
    tag: 'docker.{{.Name}}',
    labels: 'tier',
  })

  await vi.waitFor(() => expect(received).toHaveLength(3), WAIT)
  const [task] = await cluster.listTasks(manager, 'shop')
  const name = `shop.1.${task?.id}`
  const record = { container_id: task?.containerId, container_name: `/${name}`, tier: 'front' }
  const eventOf = (source: string, log: string): unknown => [
    `docker.${name}`,
    { seconds: expect.any(Number) },
    { ...record, source, log },
    { chunk: expect.any(String) },
  ]
  expect(received.slice(1)).toEqual([
    eventOf('stdout', 'first: ü [1]'),
    eventOf('stderr', 'second'),
  ])
})

/**
 * Runs a service that writes one line to stdout and one to stderr. The service is removed at the
 * end of the test.
 */
async function run(driver: string, options: Readonly<Record<string, string>>): Promise<void> {
  const command = ['sh', '-c', 'echo "first: ü [1]"; sleep 1; echo second >&2; exec sleep 900']
  const spec = serviceSpec({ name: 'shop', command })
  const template = Object(spec['TaskTemplate'])
  await cluster.call(manager, 'POST', '/services/create', {
    ...spec,
    TaskTemplate: {
      ...template,
      ContainerSpec: { ...template.ContainerSpec, Labels: { tier: 'front' } },
      LogDriver: { Name: driver, Options: options },
    },
  })
  onTestFinished(async () => {
    await cluster.call(manager, 'DELETE', '/services/shop')
    await vi.waitFor(async () => expect((await cluster.listContainers(manager)).size).toBe(0), WAIT)
  })
  await cluster.untilRunning(manager, 'shop', 1)
}

async function startSyslog(output: string): Promise<void> {
  const authority = await TestAuthority.create()
  const { cert, key } = await authority.issue('CN=logs', ADDRESS)
  const paths = { ca: join(folder, 'ca.pem'), cert: join(folder, 'c.pem'), key: join(folder, 'k') }
  writeFileSync(paths.ca, authority.cert)
  writeFileSync(paths.cert, cert)
  writeFileSync(paths.key, key)
  rmSync(output, { force: true })
  const config = join(folder, 'rsyslog.conf')
  writeFileSync(
    config,
    `global(workDirectory="${folder}" defaultNetstreamDriverCAFile="${paths.ca}"
  defaultNetstreamDriverCertFile="${paths.cert}" defaultNetstreamDriverKeyFile="${paths.key}")
module(load="imtcp" StreamDriver.Name="gtls" StreamDriver.Mode="1" StreamDriver.AuthMode="anon")
input(type="imtcp" address="${ADDRESS}" port="${SYSLOG_PORT}")
template(name="line" type="string"
  string="%syslogfacility-text% %syslogseverity-text% %hostname% %programname%:%msg:::sp-if-no-1st-sp%%msg:::drop-last-lf%\\n")
action(type="omfile" file="${output}" template="line")
`,
  )
  const args = ['-n', '-f', config, '-i', join(folder, 'rsyslog.pid')]
  const server = spawn('rsyslogd', args, { stdio: ['ignore', 'inherit', 'inherit'] })
  onTestFinished(() => end(server))
}

async function end(server: ChildProcess): Promise<void> {
  if (server.exitCode !== null || server.signalCode !== null) return
  const ended = once(server, 'exit')
  server.kill('SIGTERM')
  await ended
}

/**
 * Starts a systemd journal that keeps its files in the test's temporary directory. It does not read
 * kernel or audit messages.
 */
function startJournal(): void {
  writeFileSync(
    join(folder, 'etc', 'journald.conf'),
    '[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=no\nForwardToWall=no\n',
  )
  servers.push(
    spawn('sh', ['-c', `exec ${inJournal()} ${JOURNALD}`], {
      stdio: ['ignore', 'inherit', 'inherit'],
    }),
  )
}

/**
 * Returns a command prefix that makes a program see the test's journal instead of the machine's.
 */
function inJournal(): string {
  const binds = [
    [join(folder, 'systemd'), '/run/systemd'],
    [join(folder, 'log'), '/run/log'],
    [join(folder, 'etc'), '/etc/systemd'],
    ['/dev/null', '/dev/kmsg'],
  ]
  const mounts = binds.map(([from, to]) => `mount --bind ${from} ${to}`).join(' && ')
  const targets = binds.slice(0, 3).map(([, to]) => to)
  return `unshare --mount sh -ec 'mkdir -p ${targets.join(' ')}; ${mounts}; exec "$0" "$@"'`
}
