/**
 * Tests exec, attach and file copies on a real cluster, going through a manager on a different node
 * from the container. The tests check streams, terminals and exit codes, and what happens when the
 * leader, a client or a daemon dies.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, sleep, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { asJson, type Cluster, IMAGE, openCluster } from './cluster.ts'
import { waitFor } from './waits.ts'

const CLI = join(import.meta.dirname, '../../cli/tsswarm')
const WAIT_MS = 30_000

let cluster: Cluster
/** The host that runs the `web` service. */
let runner: Host
/**
 * The manager that receives the test's requests. It is not the leader and does not run the service.
 */
let asked: Host

beforeAll(async () => {
  cluster = await openCluster(14, { hosts: 3, managers: 3 })
  const leader = await cluster.leader()
  const [first, second] = cluster.hosts.filter((host) => host !== leader)
  if (first === undefined || second === undefined) throw new Error('three hosts are needed')
  runner = first
  asked = second
  const constraints = [`node.hostname==${runner.name}`]
  await cluster.createService(leader, { name: 'web', constraints })
  await cluster.untilRunning(leader, 'web', 1)
})

afterAll(() => cluster?.close())

/** Starts a command in a container over an upgraded HTTP connection, as Docker's clients do. */
async function start(host: Host, config: Readonly<Record<string, unknown>>, service = 'web') {
  const [task] = await cluster.untilRunning(host, service, 1)
  const all = { AttachStdout: true, AttachStderr: true, ...config }
  const created = await cluster.call(host, 'POST', `/containers/${task?.id}/exec`, all)
  const path = `/exec/${String(asJson(created)['Id'])}`
  const body = JSON.stringify({ Tty: config['Tty'] ?? false })
  const connection = await new Promise<Duplex>((resolve, reject) => {
    const headers = { Connection: 'Upgrade', Upgrade: 'tcp', 'Content-Type': 'application/json' }
    const options = { socketPath: host.socket, path: `${path}/start`, method: 'POST', headers }
    request({ ...options, agent: false })
      .on('upgrade', (_response, socket, head) => {
        socket.unshift(head)
        resolve(socket)
      })
      .on('error', reject)
      .end(body)
  })
  return { connection, path }
}

async function readUntil(connection: Duplex, text: string): Promise<string> {
  let all = ''
  for await (const piece of connection.iterator({ destroyOnReturn: false })) {
    all += String(piece)
    if (all.includes(text)) return all
  }
  throw new Error(`"${text}" did not come: ${all}`)
}

/** Writes `typed` to the child process's stdin, and waits until its stdout contains `text`. */
async function show(child: ChildProcess, typed: string, text: string): Promise<void> {
  child.stdin?.write(typed)
  let all = ''
  for await (const piece of child.stdout?.iterator({ destroyOnReturn: false }) ?? []) {
    all += String(piece)
    if (all.includes(text)) return
  }
  throw new Error(`"${text}" did not come: ${all}`)
}

function ps(): Promise<string> {
  return mustTsswarm(runner, 'task', 'exec', 'web.1', 'ps')
}

function memoryOf(host: Host): number {
  const status = readFileSync(`/proc/${host.pid}/status`, 'utf8')
  return Number(/^VmRSS:\s+(\d+)/m.exec(status)?.[1]) / 1_024
}

test('exec forwards a command’s streams and exit code through any manager', async () => {
  const script = 'read line; echo "out $line"; echo err >&2; exit 42'
  for (const host of cluster.hosts) {
    const child = spawn(CLI, ['task', 'exec', '-i', 'web.1', 'sh', '-c', script], {
      env: { ...process.env, TSSWARM_HOST: `unix://${host.socket}` },
    })
    const output = collect(child)
    child.stdin.end('given\n')

    expect(await output).toEqual({ code: 42, out: 'out given\n', err: 'err\n' })
  }
  const missing = await tsswarm(asked, ['task', 'exec', 'web.1', 'nosuch'])
  expect(missing).toMatchObject({ exitCode: 127, stderr: expect.stringContaining('not found') })
  expect(await tsswarm(asked, ['task', 'exec', 'web.1', '/etc'])).toMatchObject({ exitCode: 126 })
})

test('the input arrives completely', async () => {
  const child = spawn(CLI, ['task', 'exec', '-i', 'web.1', 'md5sum'], {
    env: { ...process.env, TSSWARM_HOST: `unix://${asked.socket}` },
  })
  const output = collect(child)
  for (let count = 0; count < 64; count++)
    if (!child.stdin.write(Buffer.alloc(65_536, count)))
      await new Promise((resolve) => child.stdin.once('drain', resolve))
  child.stdin.end()

  const hash = createHash('md5')
  for (let count = 0; count < 64; count++) hash.update(Buffer.alloc(65_536, count))
  expect(await output).toEqual({ code: 0, out: `${hash.digest('hex')}  -\n`, err: '' })
})

test('a terminal gets its size and later changes', async () => {
  const config = { Tty: true, AttachStdin: true, ConsoleSize: [33, 99], Cmd: ['sh'] }
  const { connection, path } = await start(asked, config)

  connection.write('stty size\n')
  await readUntil(connection, '33 99')
  await cluster.call(asked, 'POST', `${path}/resize?h=44&w=111`)
  connection.write('stty size\n')
  await readUntil(connection, '44 111')
  connection.write('exit 7\n')

  for await (const _ of connection) {
    // Reads and ignores the rest of the output.
  }
  expect(await cluster.call(asked, 'GET', `${path}/json`)).toMatchObject({ ExitCode: 7 })
})

test('a client that does not read blocks the command and uses no memory', async () => {
  const before = [asked, runner].map(memoryOf)
  const { connection } = await start(asked, { Cmd: ['cat', '/dev/zero'] })
  connection.pause()

  await sleep(2_000)

  const after = [asked, runner].map(memoryOf)
  for (const [at, megabytes] of after.entries())
    expect(megabytes - (before[at] ?? 0)).toBeLessThan(60)
  expect(await ps()).toContain('cat /dev/zero')
  connection.destroy()
  await waitFor('the command to end with its client', WAIT_MS, async () =>
    (await ps()).includes('cat /dev/zero') ? undefined : true,
  )
})

/**
 * Creates a service whose container runs the script once, and waits until it exits. The exited
 * container is kept.
 */
async function runOnce(name: string, flags: readonly string[], script: string): Promise<void> {
  const settings = ['--detach', '--restart-condition', 'none', '--name', name, ...flags]
  const constraint = ['--constraint', `node.hostname==${runner.name}`]
  const create = ['service', 'create', ...settings, ...constraint, IMAGE]
  await mustTsswarm(asked, ...create, 'sh', '-c', script)
  await waitFor(`${name} to end`, WAIT_MS, async () =>
    (await cluster.listTasks(asked, name)).find(({ state }) => state === 'complete'),
  )
}

test.each([
  ['plain', []],
  ['small', ['--storage-opt', 'size=16M']],
])('files of an ended task can be copied while it is kept: %s', async (name, flags) => {
  const script = 'mkdir /out; echo kept > /out/result; ln -s /out/result /link; rm /etc/passwd'
  await runOnce(name, flags, script)
  const folder = join(cluster.state.place.folder, `copied-${name}`)

  const place = `${name}.1`
  const all = [folder, `${folder}-2`, `${folder}-3`]
  await Promise.all(all.map((to) => mustTsswarm(asked, 'task', 'cp', `${place}:/out`, to)))

  for (const to of all) expect(readFileSync(join(to, 'result'), 'utf8')).toBe('kept\n')
  const link = await mustTsswarm(asked, 'task', 'cp', `${place}:/link`, '-')
  expect(link).toContain('/out/result')
  // Unchanged files from the image, such as `/bin/sh`, can be copied too. Copying `/etc/passwd`
  // must fail, because the container deleted it.
  await mustTsswarm(asked, 'task', 'cp', `${place}:/bin/sh`, `${folder}-sh`)
  const gone = await tsswarm(asked, ['task', 'cp', `${place}:/etc/passwd`, '-'])
  expect(gone).toMatchObject({
    exitCode: 1,
    stderr: expect.stringContaining('Could not find the file'),
  })
  const into = await tsswarm(asked, ['task', 'cp', join(folder, 'result'), `${place}:/`])
  expect(into).toMatchObject({ exitCode: 1, stderr: expect.stringContaining('is not running') })
  expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(
    `${runner.stateDirectory}/views/look-`,
  )
})

test('files in the persistent mounts of an ended task can be copied', async () => {
  const shared = join(cluster.state.place.folder, 'shared')
  const device = join(cluster.state.place.folder, 'device')
  for (const folder of [shared, device]) mkdirSync(folder)
  const mounts = [
    'type=volume,source=kept,target=/named',
    'type=volume,target=/anonymous',
    `type=volume,source=device,target=/device,volume-opt=type=none,volume-opt=device=${device},volume-opt=o=bind`,
    `type=bind,source=${shared},target=/bound`,
    'type=tmpfs,target=/memory',
  ]
  const script =
    'for each in named anonymous device bound memory; do echo in $each > /$each/a; done'
  const flags = mounts.flatMap((mount) => ['--mount', mount])
  await runOnce('mounting', flags, script)

  for (const name of ['named', 'anonymous', 'device', 'bound'])
    expect(await mustTsswarm(asked, 'task', 'cp', `mounting.1:/${name}/a`, '-')).toContain(
      `in ${name}\n`,
    )
  const gone = await tsswarm(asked, ['task', 'cp', 'mounting.1:/memory/a', '-'])
  expect(gone).toMatchObject({ exitCode: 1 })
  expect(await mustTsswarm(asked, 'task', 'cp', 'mounting.1:/', '-')).toContain('in device\n')
  await waitFor('nothing to stay mounted', WAIT_MS, async () =>
    readFileSync('/proc/self/mountinfo', 'utf8').includes('/device/_data') ? undefined : true,
  )
})

test('a container cannot escape by swapping a folder with a link during cp', async () => {
  const outside = join(cluster.state.place.folder, 'outside')
  mkdirSync(outside)
  writeFileSync(join(outside, 'name'), 'SECRET')
  const swap = 'mv /data /kept; mv /out /data; mv /data /out; mv /kept /data'
  const script = `mkdir /data; echo inside > /data/name; ln -s ${outside} /out; while :; do ${swap}; done`
  const constraints = [`node.hostname==${runner.name}`]
  await cluster.createService(asked, { name: 'swap', constraints, command: ['sh', '-c', script] })
  await cluster.untilRunning(asked, 'swap', 1)
  const given = join(cluster.state.place.folder, 'given')
  writeFileSync(given, 'given')

  const outcomes: string[] = []
  const hasCopied = (): boolean => outcomes.some((text) => text.startsWith('0'))
  // A copy succeeds only if it happens to meet the folder.
  for (let round = 0; round < (hasCopied() ? 6 : 60); round++) {
    const ways = [
      ['swap.1:/data/name', '-'],
      ['swap.1:/data/', '-'],
      [given, `swap.1:/data/new${round}`],
      [given, `swap.1:/data/name`],
    ]
    const done = await Promise.all(ways.map((way) => tsswarm(asked, ['task', 'cp', ...way])))
    outcomes.push(...done.map(({ exitCode, stdout, stderr }) => `${exitCode}${stdout}${stderr}`))
  }

  expect(readdirSync(outside)).toEqual(['name'])
  expect(readFileSync(join(outside, 'name'), 'utf8')).toBe('SECRET')
  expect(outcomes.filter((text) => /SECRET|a bug/.test(text))).toEqual([])
  expect(hasCopied()).toBe(true)
  await mustTsswarm(asked, 'service', 'rm', 'swap')
})

test('files, usage and processes are available through other managers', async () => {
  const folder = join(cluster.state.place.folder, 'site')
  mkdirSync(join(folder, 'deep'), { recursive: true })
  writeFileSync(join(folder, 'deep/page'), Buffer.alloc(3_000_000, 'x'))

  await mustTsswarm(asked, 'task', 'cp', folder, 'web.1:/tmp')
  await mustTsswarm(asked, 'task', 'cp', 'web.1:/tmp/site', `${folder}-back`)
  const stats = await mustTsswarm(asked, 'task', 'stats', '--no-stream', 'web.1')
  const top = await mustTsswarm(asked, 'task', 'top', 'web.1', '-o', 'pid,args')

  expect(readFileSync(join(`${folder}-back`, 'deep/page'), 'utf8')).toHaveLength(3_000_000)
  expect(stats).toMatch(/\nweb\.1\.\w+ +\d+\.\d\d% +[\d.]+[KM]iB \/ [\d.]+GiB /)
  expect(top).toMatch(/^ *PID +COMMAND\n *\d+ +sh -c trap/)
  expect(top).not.toContain('tsswarm')
})

test('every manager knows the usage of all nodes and of the service', async () => {
  for (const host of cluster.hosts) {
    const read = (path: string) => cluster.call(host, 'GET', `/tsswarm/v1/usage${path}`)
    const findMemory = async (): Promise<unknown> => {
      const { Memory: values } = asJson(await read('/history?service=web'))
      return Array.isArray(values) ? values.findLast((value) => value !== null) : undefined
    }
    const listNodes = async () => Object.values(asJson(asJson(await read(''))['Nodes']))

    await expect.poll(listNodes).toHaveLength(3)
    await expect.poll(findMemory).toBeGreaterThan(10_000)
    for (const node of await listNodes()) expect(asJson(node)['Memory']).toBeGreaterThan(2 ** 26)
  }
})

test('Docker’s command line works as with Docker', async () => {
  const [task] = await cluster.untilRunning(asked, 'web', 1)
  const id = task?.id ?? ''
  const docker = (...args: readonly string[]): Promise<Ended> =>
    collect(spawn('docker', args, { env: dockerEnvironment(), stdio: ['ignore', 'pipe', 'pipe'] }))
  const folder = join(cluster.state.place.folder, 'docker')
  mkdirSync(folder)
  writeFileSync(join(folder, 'a'), 'from docker')

  expect(await docker('cp', join(folder, 'a'), `${id}:/tmp/b`)).toMatchObject({ code: 0 })
  expect(await docker('cp', `${id}:/tmp/b`, join(folder, 'c'))).toMatchObject({ code: 0 })
  expect(readFileSync(join(folder, 'c'), 'utf8')).toBe('from docker')
  expect((await docker('top', id)).out).toMatch(/^UID +PID .*\n.* sh -c trap/)
  const format = '{{.Name}} {{.PIDs}} {{.MemUsage}}'
  const stats = await docker('stats', '--no-stream', '--format', format, id)
  expect(stats.out).toMatch(/^web\.1\.\w+ [1-9]\d* [\d.]+[KM]iB \/ [\d.]+GiB\n$/)

  // Exec must also work as a user that was added after the container started.
  const add = 'mkdir -p /etc; echo late:x:77:78::/:/bin/sh >> /etc/passwd'
  expect(await docker('exec', id, 'sh', '-c', add)).toMatchObject({ code: 0 })
  expect((await docker('exec', '-u', 'late', id, 'id', '-u')).out).toBe('77\n')

  // The `script` utility provides the terminal that `docker exec -it` needs.
  const shell = spawn('script', ['-qec', `docker exec -it ${id} sh`, '/dev/null'], {
    env: dockerEnvironment(),
  })
  const ended = collect(shell)
  shell.stdin.write('test -t 0 && echo "a $((6 * 7)) terminal"; exit 9\n')
  const { code, out } = await ended
  expect(out).toContain('a 42 terminal')
  expect(code).toBe(9)
})

test('attach connects to the first process, which continues after a detach', async () => {
  const flags = ['--detach', '-t', '-i', '--name', 'console', '--restart-condition', 'none']
  // The test restarts the daemon later, which may be slow. This long timeout keeps the managers
  // from replacing the task in the meantime.
  flags.push('--disconnect-lost-after', '10m')
  const constraint = ['--constraint', `node.hostname==${runner.name}`]
  await mustTsswarm(asked, 'service', 'create', ...flags, ...constraint, IMAGE, 'sh')
  const [task] = await cluster.untilRunning(asked, 'console', 1)
  const attach = (
    command: string,
  ): { readonly child: ChildProcess; readonly ended: Promise<Ended> } => {
    const env = { ...dockerEnvironment(), TSSWARM_HOST: `unix://${asked.socket}` }
    const child = spawn('script', ['-qec', command, '/dev/null'], { env })
    return { child, ended: collect(child) }
  }

  const first = attach(`docker attach ${task?.id}`)
  await show(first.child, 'A=$((6 * 7)); test -t 0 && echo "terminal $A"\n', 'terminal 42')
  first.child.stdin?.write('\x10\x11')
  await first.ended
  // Kills and restarts the daemon. Afterwards, the shell in the container must be reachable through
  // the new daemon.
  await cluster.end(runner, 'SIGKILL')
  await cluster.start(runner)
  await cluster.untilRunning(asked, 'console', 1)
  const second = attach(`${CLI} task attach console.1`)
  await show(second.child, 'echo "still $A"\n', 'still 42')
  second.child.stdin?.write('exit 7\n')

  expect(await second.ended).toMatchObject({ code: 7 })
  const logs = await mustTsswarm(asked, 'service', 'logs', '--raw', 'console')
  expect(logs).toContain('terminal 42')
  const raw = await collect(
    spawn('docker', ['service', 'logs', '--raw', 'console'], { env: dockerEnvironment() }),
  )
  expect(raw.out).toContain('still 42')
})

test('tsswarm runs a standalone container on another node, with Docker’s exit codes', async () => {
  const there = ['--node', runner.name]
  const script = 'read line; echo "out $line"; echo err >&2; exit 42'
  const child = spawn(CLI, ['run', ...there, '-i', '--name', 'once', IMAGE, 'sh', '-c', script], {
    env: dockerEnvironment(),
  })
  child.stdin.end('in\n')

  expect(await collect(child)).toEqual({ code: 42, out: 'out in\n', err: 'err\n' })
  expect(await tsswarm(asked, ['logs', ...there, 'once'])).toEqual({
    exitCode: 0,
    stdout: 'out in\n',
    stderr: 'err\n',
  })
  const missing = await tsswarm(asked, ['run', ...there, '--rm', IMAGE, 'nothing'])
  expect(missing).toMatchObject({ exitCode: 127, stderr: expect.stringContaining('nothing') })
  expect(await mustTsswarm(runner, 'rm', 'once')).toContain('once')
})

test('tsswarm run has a terminal on another node, and the container continues after a detach', async () => {
  const inTerminal = (command: string): ChildProcess =>
    spawn('script', ['-qec', `${CLI} --node ${runner.name} ${command}`, '/dev/null'], {
      env: dockerEnvironment(),
    })
  const first = inTerminal(`run -it --rm --name kept --detach-keys ctrl-x ${IMAGE} sh`)
  const detached = collect(first)
  await show(first, 'A=$((6 * 7)); test -t 0 && echo "terminal $A"\n', 'terminal 42')
  first.stdin?.write('\x18')
  expect(await detached).toMatchObject({ code: 0 })

  const second = inTerminal('start -ai kept')
  const ended = collect(second)
  await show(second, 'echo "still $A"\n', 'still 42')
  second.stdin?.write('exit 7\n')

  expect(await ended).toMatchObject({ code: 7 })
  expect(await mustTsswarm(runner, 'ps', '-a', '--format', '{{.Names}}')).not.toContain('kept')
})

test('a stopped task gets its whole grace period and is replaced', async () => {
  const script =
    'trap "exit 5" INT; trap "sleep 2; exit 6" TERM; while :; do echo on; sleep 0.1; done'
  const constraints = [`node.hostname==${runner.name}`]
  const command = ['sh', '-c', script]
  await cluster.createService(asked, { name: 'signalled', constraints, command })
  const next = async (than?: string): Promise<string> =>
    waitFor(
      'another task to run',
      WAIT_MS,
      async () =>
        (await cluster.untilRunning(asked, 'signalled', 1)).find(({ id }) => id !== than)?.id,
    )
  const exitCodeOf = async (id: string): Promise<unknown> =>
    JSON.stringify(await cluster.call(asked, 'GET', `/tasks/${id}`)).match(/"ExitCode":(\d+)/)?.[1]
  const first = await next()

  const attached = spawn('docker', ['attach', first], { env: dockerEnvironment() })
  const ended = collect(attached)
  await new Promise((resolve) => attached.stdout.once('data', resolve))
  attached.kill('SIGINT')
  await ended
  const second = await next(first)
  await mustTsswarm(asked, 'task', 'stop', '-t', '-1', second)
  const third = await next(second)
  await mustTsswarm(asked, 'task', 'kill', '-s', 'int', 'signalled.1')
  await next(third)

  expect(await Promise.all([first, second, third].map(exitCodeOf))).toEqual(['5', '6', '5'])
  await mustTsswarm(asked, 'service', 'rm', 'signalled')
})

function dockerEnvironment(): NodeJS.ProcessEnv {
  const { folder } = cluster.state.place
  return { ...process.env, DOCKER_CONFIG: folder, DOCKER_HOST: `unix://${asked.socket}` }
}

test('a shell continues when the leader dies, and ends with its node’s daemon', async () => {
  // Looks up the leader again, because it may have changed during earlier tests.
  const leader = await cluster.leader()
  const [there, here] = cluster.hosts.filter((host) => host !== leader)
  if (there === undefined || here === undefined) throw new Error('three hosts are needed')
  const constraints = [`node.hostname==${there.name}`]
  await cluster.createService(leader, { name: 'shell', constraints })
  const config = { AttachStdin: true, Tty: true, ConsoleSize: [24, 80], Cmd: ['sh'] }
  const { connection, path } = await start(here, config, 'shell')
  // Checks that the shell is alive: types a command that prints `word` and `$KEPT`, and waits for
  // the output. The terminal would echo `word` even without a shell, but only the shell can expand
  // `$KEPT` to 42.
  const say = async (word: string): Promise<void> => {
    connection.write(`echo "${word} $KEPT"\n`)
    await readUntil(connection, `${word} 42`)
  }
  connection.write('KEPT=$((6 * 7))\n')
  await say('before')

  await cluster.end(leader, 'SIGKILL')
  await say('meanwhile')
  await cluster.leader()
  await say('after')
  await cluster.call(here, 'POST', `${path}/resize?h=30&w=100`)
  connection.write('stty size; sleep 4711\n')
  await readUntil(connection, '30 100')

  await cluster.end(there, 'SIGKILL')
  const ended = new Promise((resolve) => connection.once('close', resolve))
  connection.resume()
  await ended
  await cluster.start(there)
  await waitFor('nothing to be left of it', WAIT_MS, async () => {
    const { exitCode, stdout } = await tsswarm(there, ['task', 'exec', 'shell.1', 'ps'])
    return exitCode === 0 && !stdout.includes('sleep 4711') ? true : undefined
  })
})

type Ended = { readonly code: number | null; readonly out: string; readonly err: string }

async function collect(child: ChildProcess): Promise<Ended> {
  let [out, err] = ['', '']
  child.stdout?.on('data', (data) => {
    out += String(data)
  })
  child.stderr?.on('data', (data) => {
    err += String(data)
  })
  const code = await new Promise<number | null>((resolve) => child.once('close', resolve))
  return { code, out, err }
}
