/**
 * Tests standalone (`docker run`) containers on a manager and on a worker: output, exit codes,
 * ports, volumes, networks, daemon crashes and power failures.
 */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { formatTar, imageFile } from '../../deploy/quickstart/image.ts'
import { formatCapableTar, listCapable } from '../file-capabilities.ts'
import { WebSocketClient } from '../websocket-client.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { makeNewerTree } from './newer-tree.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 30_000
const SERVE = ['httpd', '-f', '-p', '80', '-h']

type Result = { readonly code: number; readonly out: string; readonly err: string }

let cluster: Cluster
let manager: Host
let worker: Host
let folder: string

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'standalone-'))
  cluster = await openCluster(29, { hosts: 2, managers: 1 })
  manager = cluster.host(1)
  worker = cluster.host(2)
})

afterAll(() => {
  cluster?.close()
  rmSync(folder, { recursive: true, force: true })
})

function docker(host: Host, args: readonly string[], input = ''): Promise<Result> {
  return new Promise((resolve) => {
    const child = spawn('docker', ['-H', `unix://${host.socket}`, ...args])
    let [out, err] = ['', '']
    child.stdout.on('data', (data) => {
      out += String(data)
    })
    child.stderr.on('data', (data) => {
      err += String(data)
    })
    child.on('close', (code) => resolve({ code: code ?? -1, out, err }))
    child.stdin.end(input)
  })
}

async function must(host: Host, ...args: readonly string[]): Promise<string> {
  const { code, out, err } = await docker(host, args)
  if (code !== 0) throw new Error(`docker ${args.join(' ')}: ${code} ${err}`)
  return out.trim()
}

function inspect(host: Host, name: string, format: string): Promise<string> {
  return must(host, 'inspect', '-f', format, name)
}

function untilState(host: Host, name: string, state: string): Promise<true> {
  return waitFor(`${name} to be ${state}`, WAIT_MS, async () => {
    const found = await docker(host, ['inspect', '-f', '{{.State.Status}}', name])
    return found.out.trim() === state ? true : undefined
  })
}

function fetchAt(host: Host, url: string): Promise<string> {
  const args = [`--net=/run/netns/${host.netns}`, 'curl', '-s', '-m', '5', url]
  return new Promise((resolve) => {
    execFile('nsenter', args, (_error, stdout) => resolve(stdout.trim()))
  })
}

/**
 * Starts a server in the container's network. It answers on TCP and UDP port 81 with the client's
 * address.
 */
async function startMirror(host: Host, name: string): Promise<void> {
  const script = `
    const udp = dgram.createSocket('udp4')
    udp.on('message', (_, from) => udp.send(from.address, from.port, from.address))
    const tcp = http.createServer(({ socket }, response) => response.end(socket.remoteAddress))
    udp.bind(81, () => tcp.listen(81, '0.0.0.0', () => console.log('ready')))`
  const net = `--net=/proc/${await inspect(host, name, '{{.State.Pid}}')}/ns/net`
  const child = spawn('nsenter', [net, process.execPath, '-e', script])
  onTestFinished(() => void child.kill('SIGKILL'))
  await once(child.stdout, 'data')
}

/** Sends a datagram from the host, and returns the answer. Returns '' if there is none. */
function askUdp(host: Host, address: string, port: number): Promise<string> {
  const script = `
    const udp = dgram.createSocket('udp4')
    udp.on('message', (data) => udp.close(() => console.log(String(data))))
    udp.connect(${port}, '${address}', () => udp.send('hello'))`
  const args = [`--net=/run/netns/${host.netns}`, process.execPath, '-e', script]
  return new Promise((resolve) => {
    execFile('nsenter', args, { timeout: 60_000 }, (_error, stdout) => resolve(stdout.trim()))
  })
}

test('docker run shows the output and returns the exit code, on every node', async () => {
  const script = 'read line; echo "out $line"; echo err >&2; exit 42'
  for (const host of [manager, worker]) {
    const run = ['run', '--rm', '-i', '-e', 'A=1', IMAGE, 'sh', '-c', script]
    expect(await docker(host, run, 'given\n')).toEqual({
      code: 42,
      out: 'out given\n',
      err: 'err\n',
    })
    expect(await docker(host, ['run', '--rm', IMAGE, 'nosuch'])).toMatchObject({
      code: 127,
      out: '',
    })
    expect(await must(host, 'ps', '-aq', '--filter', 'is-task=false')).toBe('')
  }
})

test("an image's volume mounts no folder of the host", async () => {
  const dockerfile = `FROM ${IMAGE}\nVOLUME ${folder}:/x\n`
  expect(await docker(worker, ['build', '-t', 'greedy', '-'], dockerfile)).toMatchObject({
    code: 0,
  })

  const mounts = await must(worker, 'run', '--rm', 'greedy', 'cat', '/proc/mounts')

  expect(mounts).toContain(` ${folder}:/x `)
  expect(mounts).not.toContain(' /x ')
  await must(worker, 'rmi', 'greedy')
})

test('docker build creates an image from stages, files and commands, and uses its cache', async () => {
  const context = join(folder, 'context')
  mkdirSync(join(context, 'src'), { recursive: true })
  writeFileSync(join(context, 'src', 'a'), 'first\n')
  writeFileSync(join(context, 'ignored'), 'x')
  writeFileSync(join(context, '.dockerignore'), 'ignored\n')
  const dockerfile = (...last: readonly string[]): void =>
    writeFileSync(
      join(context, 'Dockerfile'),
      [
        `FROM ${IMAGE} AS base`,
        'WORKDIR /made',
        'RUN ls /x /made > list; rm /bin/true; echo $0 > name',
        `FROM ${IMAGE}`,
        'ARG WHO=nobody',
        'COPY --from=base --chown=1:2 /made /made',
        'COPY . /x/',
        'RUN --mount=type=bind,source=src,target=/in --mount=type=cache,target=/c \\',
        '  rm /etc/group && cat /in/a | tee /c/a > /made/copy && echo $WHO >> /made/copy',
        'ENTRYPOINT ["cat"]',
        ...last,
      ].join('\r\n'),
    )
  dockerfile('CMD ["/made/copy"]')
  const build = ['build', '-t', 'made:1', '--build-arg', 'WHO=me', context]
  const built = await must(worker, ...build)
  expect(built).toContain('Successfully tagged made:1')
  expect(await must(worker, 'run', '--rm', 'made:1')).toBe('first\nme')
  const look = 'ls /x /etc/group /in /c; stat -c %u:%g /made/name'
  const run = ['run', '--rm', '--entrypoint', 'sh', 'made:1', '-c', look]
  expect((await docker(worker, run)).out).toBe('/x:\nDockerfile\nsrc\n1:2\n')

  const again = await must(worker, ...build)
  expect(again.match(/Using cache/g)).toHaveLength(8)
  expect(again.split('\n').at(-2)).toBe(built.split('\n').at(-2))
  dockerfile('RUN exit 3')
  expect(await docker(worker, build)).toMatchObject({ code: 3 })
  await must(worker, 'rmi', 'made:1')
  await must(worker, 'container', 'prune', '-f')
})

test("tsswarm build follows BuildKit's rules, and sends its secrets to another node", async () => {
  const context = mkdtempSync(join(folder, 'rules-'))
  const dockerfile = `FROM ${IMAGE} AS base
ARG MODE=inherited
VOLUME /data
RUN mkdir -p /data /app && echo seed > /data/seed && echo app:x:7:8::/: >> /etc/passwd
FROM scratch AS unpacked
ADD able.tar /
USER later
WORKDIR /early
FROM base
COPY --chown=app --chmod=u=rwx,go= key /named
COPY --link --chown=7 key /app
COPY --from=base --parents /d*/seed /app
ADD able.tar /added
ADD --chown=app able.tar /owned
COPY --from=unpacked --chown=7 /able /copied
RUN --mount=type=secret,id=key --mount=type=tmpfs,dst=/t --mount=from=base,src=/bin,dst=/b \\
    --mount=type=cache,dst=/c,from=base,src=/data << END
#!/bin/sh -e
/b/busybox cp /bin/echo /t
/t/echo $MODE $(cat /run/secrets/key /c/seed /app/data/seed; stat -c %u:%g:%a /named /app)
END`
  writeFileSync(join(context, 'Dockerfile'), dockerfile)
  writeFileSync(join(context, 'key'), 'word\n')
  writeFileSync(join(context, 'able.tar'), formatCapableTar('able', 'program'))
  const flags = ['--node', worker.name, '-t', 'rules:1', '--secret', `id=key,src=${context}/key`]

  expect(await mustTsswarm(manager, 'build', ...flags, context)).toContain(
    'inherited word seed seed 7:8:700 7:7:755',
  )
  expect(await listCapableIn('rules:1')).toEqual(['added/able', 'copied', 'owned/able'])
  await must(worker, 'rmi', 'rules:1')

  // The second context differs only in a capability, which the cache must notice.
  const copying = formatTar([imageFile('Dockerfile', 'FROM scratch\nCOPY able /one')])
  const archives = [formatTar([imageFile('able', 'a', 0o755)]), formatCapableTar('able', 'a')]
  for (const [at, archive] of archives.entries()) {
    const input = Buffer.concat([copying.subarray(0, -1_024), archive])
    execFileSync('docker', ['-H', `unix://${worker.socket}`, 'build', '-t', `able:${at}`, '-'], {
      input,
    })
    expect(await listCapableIn(`able:${at}`)).toEqual(at === 0 ? [] : ['one'])
  }
  await must(worker, 'rmi', 'able:0', 'able:1')
})

/** Returns the files in the layers of an image on the worker that have capabilities. */
async function listCapableIn(image: string): Promise<readonly string[]> {
  const saved = mkdtempSync(join(folder, 'saved-'))
  await must(worker, 'save', '-o', join(saved, 'archive'), image)
  execFileSync('tar', ['-xf', 'archive'], { cwd: saved })
  const blobs = join(saved, 'blobs/sha256')
  return readdirSync(blobs)
    .flatMap((name) => listCapable(join(blobs, name)))
    .toSorted()
}

test('a container keeps its files and logs when it is started again', async () => {
  const script = 'echo run >> /runs; cat /runs; exec sleep 1000'
  await must(worker, 'run', '-d', '--init', '--name', 'again', IMAGE, 'sh', '-c', script)
  await must(worker, 'restart', '-t', '0', 'again')

  await waitFor('the output of the second run', WAIT_MS, async () =>
    (await must(worker, 'logs', 'again')) === 'run\nrun\nrun' ? true : undefined,
  )
  expect(await must(worker, 'exec', 'again', 'cat', '/runs')).toBe('run\nrun')
  await must(worker, 'rm', '-f', 'again')
  expect(await docker(worker, ['inspect', 'again'])).toMatchObject({ code: 1 })
})

test('a WebSocket gets old and new output, and closing it ends the input', async () => {
  await must(worker, 'create', '-i', '--name', 'ws', IMAGE, 'cat')
  await docker(worker, ['start', '-ai', 'ws'], 'old\n')
  await untilState(worker, 'ws', 'exited')
  const path = '/containers/ws/attach/ws?logs=1&stream=1&stdin=1&stdout=1'
  const client = await WebSocketClient.open(worker.socket, path)
  await expect.poll(() => client.output, { timeout: WAIT_MS }).toBe('old\n')
  await must(worker, 'start', 'ws')
  client.send('new\n')
  await expect.poll(() => client.output, { timeout: WAIT_MS }).toBe('old\nnew\n')

  client.send('last\n')
  client.close()

  await untilState(worker, 'ws', 'exited')
  expect(await must(worker, 'logs', 'ws')).toBe('old\nnew\nlast')
  await must(worker, 'rm', 'ws')
})

test('rm --link removes a link, and cp sets the owner and does not overwrite a volume', async () => {
  await must(worker, 'run', '-d', '--name', 'db', IMAGE, 'sleep', '1000')
  const options = ['--link', 'db:one', '--link', 'db:two', '-u', '12:34', '-v', '/top/own']
  await must(worker, 'run', '-d', '--name', 'app', ...options, IMAGE, 'sleep', '1000')
  const look = ['exec', 'app', 'sh', '-c', 'grep -ow -e one -e two /etc/hosts; env | grep _NAME=']

  await must(worker, 'rm', '--link', 'app/one')

  expect(await must(worker, ...look)).toBe('two\nTWO_NAME=/app/two')
  const source = mkdtempSync(join(folder, 'copy-'))
  writeFileSync(join(source, 'top'), '')
  await must(worker, 'cp', '-a', join(source, 'top'), 'app:/top/own')
  const archive = execFileSync('tar', ['-czC', source, 'top'])
  const put = [
    '-s',
    '--unix-socket',
    worker.socket,
    '-T',
    '-',
    'http://x/containers/app/archive?path=/',
  ]
  expect(String(execFileSync('curl', put, { input: archive }))).toContain('something is mounted')
  expect(await must(worker, 'exec', 'app', 'stat', '-c', '%u:%g', '/top/own/top')).toBe('12:34')
  await must(worker, 'rm', '-fv', 'app', 'db')
})

test('published ports, volumes and the network of another container', async () => {
  const options = ['-p', '8090:80', '-p', '127.0.0.1:8091:80', '-v', `${folder}:/www`, '-v', '/own']
  await must(manager, 'run', '-d', '--name', 'web', ...options, IMAGE, ...SERVE, '/www')
  const files = ['run', '--rm', '--volumes-from', 'web', IMAGE, 'sh', '-c', 'echo hello > /www/a']
  await must(manager, ...files)

  expect(readFileSync(join(folder, 'a'), 'utf8')).toBe('hello\n')
  for (const url of [`${manager.address}:8090`, '127.0.0.1:8090', '127.0.0.1:8091'])
    expect([url, await fetchAt(manager, `http://${url}/a`)]).toEqual([url, 'hello'])
  expect(await fetchAt(manager, `http://${manager.address}:8091/a`)).toBe('')
  const ask = ['wget', '-qO-', 'http://127.0.0.1/a']
  expect(await must(manager, 'run', '--rm', '--network', 'container:web', IMAGE, ...ask)).toBe(
    'hello',
  )
  const address = await inspect(manager, 'web', '{{.NetworkSettings.IPAddress}}')
  const call = ['wget', '-qO-', `http://${address}/a`]
  expect(await must(manager, 'run', '--rm', IMAGE, ...call)).toBe('hello')
  expect(
    await must(manager, 'run', '--rm', '--network', 'none', IMAGE, 'ls', '/sys/class/net'),
  ).toBe('lo')
  await must(manager, 'rm', '-fv', 'web')
  expect(await must(manager, 'volume', 'ls', '-q')).toBe('')
})

test('two containers take one address family of a port each', async () => {
  for (const [name, address] of [
    ['four', '0.0.0.0'],
    ['six', '[::]'],
  ] as const) {
    const serve = `echo ${name} >/a; exec httpd -f -h /`
    await must(
      manager,
      'run',
      '-d',
      '--name',
      name,
      '-p',
      `${address}:8099:80`,
      IMAGE,
      'sh',
      '-c',
      serve,
    )
    expect(await must(manager, 'port', name)).toBe(`80/tcp -> ${address}:8099`)
  }

  const ask = (host: string): Promise<string> => fetchAt(manager, `http://${host}:8099/a`)
  await expect
    .poll(() => Promise.all([manager.address, '127.0.0.1', '[::1]'].map(ask)))
    .toEqual(['four', 'four', 'six'])
  await must(manager, 'rm', '-f', 'four', 'six')
})

test('a published port shows the client’s address, and an internal network cannot reach it', async () => {
  const ports = ['-p', '8092:81', '-p', '8092:81/udp']
  await must(manager, 'run', '-d', '--name', 'mirror', ...ports, IMAGE, 'sleep', '1000')
  await startMirror(manager, 'mirror')
  const url = `http://${manager.address}:8092`

  expect(await fetchAt(worker, url)).toBe(worker.address)
  expect(await askUdp(worker, manager.address, 8092)).toBe(worker.address)
  expect(await askUdp(manager, '127.0.0.1', 8092)).not.toBe('')

  await must(worker, 'network', 'create', '--internal', 'inner')
  await must(worker, 'run', '-d', '--name', 'shut', '--network', 'inner', IMAGE, 'sleep', '1000')
  // The firewall drops the packets of an internal network, so the request ends only by a timeout.
  const ask = (seconds: number): Promise<Result> =>
    docker(worker, ['exec', 'shut', 'sh', '-c', `timeout ${seconds} wget -qO- ${url}; echo " $?"`])
  expect((await ask(1)).out).toBe(' 143\n')
  await must(worker, 'network', 'connect', 'bridge', 'shut')
  expect((await ask(30)).out).toBe(`${worker.address} 0\n`)
  await must(worker, 'network', 'disconnect', 'bridge', 'shut')
  expect((await ask(1)).out).toBe(' 143\n')
  await must(worker, 'rm', '-f', 'shut')
  await must(worker, 'network', 'rm', 'inner')
  await must(manager, 'rm', '-f', 'mirror')
})

test('containers survive a daemon restart and upgrade, and restart policies survive a power cut', async () => {
  const sleep = [IMAGE, 'sleep', '1000']
  await must(worker, 'run', '-d', '--name', 'kept', ...sleep)
  await must(worker, 'run', '-d', '--name', 'always', '--restart', 'always', ...sleep)
  await must(worker, 'run', '-d', '--name', 'stopped', '--restart', 'unless-stopped', ...sleep)
  await must(worker, 'stop', '-t', '0', 'stopped')
  await must(worker, 'run', '-d', '--name', 'unless', '--restart', 'unless-stopped', ...sleep)
  const limited = ['run', '-d', '--restart', 'on-failure:1', '--name']
  await must(worker, ...limited, 'spent', IMAGE, 'false')
  await must(worker, ...limited, 'limited', ...sleep)
  await must(worker, ...limited, 'halted', ...sleep)
  await must(worker, 'stop', '-t', '0', 'halted')
  await untilState(worker, 'spent', 'exited')
  const lookAtEnded = (): Promise<string> =>
    must(worker, 'inspect', '-f', '{{.RestartCount}} {{json .State}}', 'spent', 'halted')
  const ended = await lookAtEnded()
  expect(ended).toMatch(/^1 .*\n0 /)
  const names = ['kept', 'always', 'stopped', 'limited']
  const look = (): Promise<string> =>
    must(worker, 'inspect', '-f', '{{.State.Pid}} {{.RestartCount}}', ...names)
  const before = await look()
  const newer = makeNewerTree(join(folder, 'newer'))

  for (const [signal, program] of [
    ['SIGKILL', undefined],
    ['SIGTERM', newer],
  ] as const) {
    await cluster.end(worker, signal)
    await cluster.start(worker, program)
    expect(await look()).toBe(before)
    expect(await lookAtEnded()).toBe(ended)
  }

  cluster.cutPower(worker)
  await cluster.start(worker, newer)
  await untilState(worker, 'always', 'running')
  await untilState(worker, 'unless', 'running')
  await untilState(worker, 'limited', 'running')
  expect(await lookAtEnded()).toBe(ended)
  expect(await inspect(worker, 'kept', '{{.State.Status}}')).toBe('exited')
  expect(await inspect(worker, 'stopped', '{{.State.Status}}')).toBe('exited')
})

test('containers on a network of the node find each other by name', async () => {
  await must(worker, 'network', 'create', 'app')
  const network = ['--network', 'app', '--network-alias', 'www']
  await must(worker, 'run', '-d', '--name', 'server', ...network, IMAGE, ...SERVE, '/etc')
  const ask = (name: string): readonly string[] => ['wget', '-qO-', `http://${name}/hostname`]
  const hostname = (await inspect(worker, 'server', '{{.Id}}')).slice(0, 12)
  for (const name of ['server', 'www', hostname])
    expect(await must(worker, 'run', '--rm', '--network', 'app', IMAGE, ...ask(name))).toBe(
      hostname,
    )

  // No name server listens at this address, so a query for an unknown name is refused at once.
  await must(
    worker,
    'run',
    '-d',
    '--name',
    'late',
    '--dns',
    manager.address,
    IMAGE,
    'sleep',
    '1000',
  )
  expect(await docker(worker, ['exec', 'late', ...ask('server')])).toMatchObject({ code: 1 })
  await must(worker, 'network', 'connect', 'app', 'late')
  expect(await must(worker, 'exec', 'late', ...ask('server'))).toBe(hostname)
  await must(worker, 'restart', '-t', '0', 'late')
  expect(await must(worker, 'exec', 'late', ...ask('server'))).toBe(hostname)
  await must(worker, 'network', 'disconnect', 'app', 'late')
  expect(await docker(worker, ['exec', 'late', ...ask('server')])).toMatchObject({ code: 1 })
  expect(await docker(worker, ['network', 'rm', 'app'])).toMatchObject({ code: 1 })
  await must(worker, 'rm', '-f', 'server', 'late')
  await must(worker, 'network', 'rm', 'app')
})

test('a container on a macvlan network is a machine of the local network', async () => {
  const prefix = worker.address.replace(/\d+$/, '')
  const options = ['--subnet', `${prefix}0/24`, '--ip-range', `${prefix}64/27`, '-o', 'parent=eth0']
  await must(worker, 'network', 'create', '-d', 'macvlan', ...options, 'lan')
  await must(worker, 'run', '-d', '--name', 'near', '--network', 'lan', IMAGE, ...SERVE, '/etc')
  const hostname = (await inspect(worker, 'near', '{{.Id}}')).slice(0, 12)

  await expect
    .poll(() => fetchAt(manager, `http://${prefix}64/hostname`), { timeout: WAIT_MS })
    .toBe(hostname)
  const ask = ['wget', '-qO-', 'http://near/hostname']
  expect(await must(worker, 'run', '--rm', '--network', 'lan', IMAGE, ...ask)).toBe(hostname)
  expect((await docker(worker, ['network', 'disconnect', 'lan', 'near'])).err).toContain('stop it')
  await must(worker, 'rm', '-f', 'near')
  await must(worker, 'network', 'rm', 'lan')
})

test('containers on an attachable network of the swarm reach services and are reached', async () => {
  await must(manager, 'network', 'create', '-d', 'overlay', '--attachable', 'shop')
  await must(manager, 'network', 'create', '-d', 'overlay', 'closed')
  const service = ['service', 'create', '--name', 'site', '--network', 'shop', '--detach=false']
  const quick = ['--update-monitor', '1s', '--stop-grace-period', '0s']
  await must(manager, ...service, ...quick, IMAGE, ...SERVE, '/etc')
  const ask = (name: string): readonly string[] => ['wget', '-qO-', `http://${name}/hostname`]
  for (const host of [manager, worker])
    expect(await must(host, 'run', '--rm', '--network', 'shop', IMAGE, ...ask('site'))).not.toBe('')

  const network = ['--network', 'shop', '--network-alias', 'files']
  await must(worker, 'run', '-d', '--name', 'guest', ...network, IMAGE, ...SERVE, '/etc')
  const hostname = (await inspect(worker, 'guest', '{{.Id}}')).slice(0, 12)
  for (const name of ['guest', 'files'])
    expect(await must(manager, 'run', '--rm', '--network', 'shop', IMAGE, ...ask(name))).toBe(
      hostname,
    )
  expect((await docker(manager, ['network', 'rm', 'shop'])).err).toContain('in use by')
  expect((await docker(manager, ['run', '--network', 'closed', IMAGE, 'true'])).err).toContain(
    'network closed not manually attachable',
  )
  await must(worker, 'rm', '-f', 'guest')
  await must(manager, 'service', 'rm', 'site')
  await must(manager, 'network', 'rm', 'closed')
})

// This test comes last, because it takes the worker out of the swarm.
test('a daemon that is in no swarm keeps its containers and runs new ones', async () => {
  await must(worker, 'run', '-d', '--name', 'old', '-p', '8093:80', IMAGE, ...SERVE, '/etc')
  await must(worker, 'swarm', 'leave')
  await cluster.end(worker, 'SIGTERM')
  await cluster.start(worker)
  expect(await must(worker, 'info', '-f', '{{.Swarm.LocalNodeState}}')).toBe('inactive')

  await must(worker, 'network', 'create', 'alone')
  const options = ['--name', 'new', '--network', 'alone', '-p', '8094:80']
  await must(worker, 'run', '-d', ...options, IMAGE, ...SERVE, '/etc')
  for (const port of [8093, 8094])
    await expect
      .poll(() => fetchAt(manager, `http://${worker.address}:${port}/group`))
      .toContain('root:x:0:')
  const ask = ['wget', '-qO-', 'http://new/group']
  expect(await must(worker, 'run', '--rm', '--network', 'alone', IMAGE, ...ask)).toContain('root:')
})
