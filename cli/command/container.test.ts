/**
 * Tests the requests and output of the standalone container commands. `test/e2e/standalone` tests
 * their streams and terminals with real containers.
 */
import { resolve } from 'node:path'
import { afterAll, beforeEach, describe, expect, test } from 'vitest'
import { containerRequest } from '../../api/shape/standalone/standalone-request.ts'
import { WALL_MS } from '../../test/backend.ts'
import { type Asked, type CliResult, ScriptedDaemon, type Told } from '../../test/cli-world.ts'
import { nameOfFlag } from '../command.ts'
import { CONTAINER_FLAGS } from '../container/flags.ts'

const CREATED: Told = { status: 201, body: { Id: 'c1' } }

let answer: (asked: Asked) => Told
const daemon = await ScriptedDaemon.start((asked) => answer(asked))

beforeEach(() => {
  daemon.asked.length = 0
  answer = () => CREATED
})
afterAll(() => daemon.close())

const run = (line: string): Promise<CliResult> =>
  daemon.run(line.split(' '), { env: { DOCKER_CONFIG: '/nowhere', TOKEN: 't' } })
const refusal = (status: number, message: string): Told => ({ status, body: { message } })

describe('run', () => {
  test('sends Docker’s request to the chosen node, and prints the ID', async () => {
    const flags =
      '-dp 127.0.0.1:8080:80 -p 53/udp -p 127.0.0.1:90-95:53/udp -v ./www:/www:ro -v data:/data -e TOKEN -h www'
    const more = '--restart on-failure:3 --net app --network-alias www --name web --node h2'

    expect(await run(`run ${flags} ${more} web:1 serve --rm`)).toEqual({
      code: 0,
      out: 'c1\n',
      err: '',
    })
    expect(daemon.calls).toEqual(['POST /containers/create?name=web', 'POST /containers/c1/start'])
    expect(daemon.asked.map(({ headers }) => headers['tsswarm-node'])).toEqual(['h2', 'h2'])
    expect(daemon.asked[0]?.body).toEqual({
      Image: 'web:1',
      Cmd: ['serve', '--rm'],
      Env: ['TOKEN=t'],
      Hostname: 'www',
      ExposedPorts: { '80/tcp': {}, '53/udp': {} },
      HostConfig: {
        Binds: [`${resolve('www')}:/www:ro`, 'data:/data'],
        NetworkMode: 'app',
        PortBindings: {
          '80/tcp': [{ HostIp: '127.0.0.1', HostPort: '8080' }],
          '53/udp': [
            { HostIp: '', HostPort: '' },
            { HostIp: '127.0.0.1', HostPort: '90-95' },
          ],
        },
        RestartPolicy: { Name: 'on-failure', MaximumRetryCount: 3 },
      },
      NetworkingConfig: { EndpointsConfig: { app: { Aliases: ['www'] } } },
    })
  })

  const VALUES: Readonly<Record<string, string>> = {
    restart: 'always',
    pid: 'host',
    ipc: 'host',
    uts: 'host',
    'storage-opt': 'size=1g',
    ulimit: 'nofile=1',
    mount: 'target=/a',
    'security-opt': 'no-new-privileges',
    'mac-address': '02:00:00:00:00:01',
    'link-local-ip': '169.254.1.1',
    cgroupns: 'host',
  }
  /**
   * The test skips these flags, because they do not affect the request body or they need a file.
   */
  const OTHERS = ['name', 'pull', 'quiet', 'platform', 'env-file']

  test('every flag changes the settings that the daemon reads', async () => {
    const read = async (flags: string): Promise<unknown> => {
      const { err } = await run(`create --network app ${flags}web:1`)
      expect(err).toBe('')
      return containerRequest.read(daemon.asked.at(-1)?.body, '')
    }
    const plain = await read('')

    for (const { flags } of CONTAINER_FLAGS) {
      const name = nameOfFlag(flags)
      const usual = flags.includes('DURATION') ? '9s' : flags.includes('KEY=') ? 'a=b' : '9'
      const given = flags.includes('<DEVICE:') ? '/dev/sda:10' : (VALUES[name] ?? usual)
      const value = flags.includes('<') ? ` ${given}` : ''
      if (!OTHERS.includes(name)) expect(await read(`--${name}${value} `), name).not.toEqual(plain)
    }
  })

  test('sends limits for devices and unprotected paths as Docker does', async () => {
    await run('create --device-write-bps /dev/sda:1m --security-opt systempaths=unconfined web:1')

    expect(daemon.asked[0]?.body).toEqual({
      Image: 'web:1',
      HostConfig: {
        BlkioDeviceWriteBps: [{ Path: '/dev/sda', Rate: 2 ** 20 }],
        MaskedPaths: [],
        ReadonlyPaths: [],
      },
    })
  })

  test('pulls a missing image, and shows the progress on stderr', async () => {
    answer = ({ call }) => {
      if (call.includes('/images/create')) return { body: Buffer.from('{"status":"Pulled"}\n') }
      return daemon.asked.length === 1 ? refusal(404, 'No such image: web') : CREATED
    }

    expect(await run('run -d web')).toEqual({
      code: 0,
      out: 'c1\n',
      err: "Unable to find image 'web' locally\nPulled\n",
    })
    expect(daemon.calls[1]).toBe('POST /images/create?fromImage=web&tag=latest')
  })

  test('pulls nothing if the node does not exist', async () => {
    answer = () => refusal(404, 'node h9 not found')

    expect((await run('run --node h9 web')).code).toBe(125)
    expect(daemon.calls).toEqual(['POST /containers/create'])
  })

  test.each([
    ['create', 404, 'No such image: web', 125],
    ['start', 400, 'exec: "x": executable file not found in $PATH', 127],
    ['start', 400, 'exec: "/etc": permission denied', 126],
    ['start', 500, 'port is already allocated', 125],
  ])('a refusal of %s with %i "%s" has the exit code %i', async (step, status, message, code) => {
    answer = ({ call }) => (call.endsWith(step) ? refusal(status, message) : CREATED)

    expect(await run('run -d --pull never web')).toMatchObject({
      code,
      err: expect.stringContaining(message),
    })
  })

  test.each([
    ['--cgroup-parent a', '--cgroup-parent is a Docker flag'],
    ['--device-read-bps 1m', 'invalid argument "1m" for "--device-read-bps"'],
    ['--restart sometimes', 'invalid argument "sometimes" for "--restart"'],
    ['-p 80-82:80-81', 'invalid ranges in "--publish 80-82:80-81"'],
    ['--ip 10.0.0.2', '--ip need --network'],
    ['-it', 'the input device is not a TTY'],
  ])('refuses %s before it sends a request', async (flags, message) => {
    expect(await run(`run ${flags} web`)).toMatchObject({
      code: 125,
      err: expect.stringContaining(message),
    })
    expect(daemon.calls).toEqual([])
  })
})

test('ps shows Docker’s columns', async () => {
  const container = {
    Id: 'a'.repeat(25),
    Names: ['/web'],
    Image: `web:1@sha256:${'0'.repeat(64)}`,
    Command: 'httpd -f -p 80 -h /var/www',
    Created: WALL_MS / 1_000 - 120,
    Status: 'Up',
    Ports: [{ IP: '::', PrivatePort: 80, PublicPort: 8080, Type: 'tcp' }],
    Labels: { tier: 'front' },
  }
  answer = () => ({ body: [container] })

  const { out } = await run('ps -a --filter name=web')

  expect(daemon.calls).toEqual(['GET /containers/json?all=1&filters={"name":["web"]}'])
  expect(out.split('\n', 2).map((line) => line.split(/ {3,}/))).toEqual([
    ['CONTAINER ID', 'IMAGE', 'COMMAND', 'CREATED', 'STATUS', 'PORTS', 'NAMES'],
    [
      ...['a'.repeat(12), 'web:1', '"httpd -f -p 80 -h /…"', '2 minutes ago', 'Up'],
      ...['[::]:8080->80/tcp', 'web'],
    ],
  ])
  expect((await daemon.run(['ps', '--format', '{{.Label "tier"}}'])).out).toBe('front\n')
})

test.each([
  ['start web', 304, '', 0],
  ['stop web', 304, '', 0],
  ['rm -f web', 404, 'No such container: web', 0],
  ['rm web', 404, 'No such container: web', 1],
  ['rm -f --node nowhere web', 404, 'node nowhere not found', 1],
])('"%s" with the answer %i "%s" has the exit code %i', async (line, status, message, code) => {
  answer = () => refusal(status, message)

  expect((await run(line)).code).toBe(code)
})

test('inspect searches containers first, and then other objects', async () => {
  answer = ({ call }) =>
    call === 'GET /volumes/data' ? { body: { Name: 'data' } } : refusal(404, 'No such container')

  expect(await run('inspect -f {{.Name}} data other')).toEqual({
    code: 1,
    out: 'data\n',
    err: 'Error: No such object: other\n',
  })
  expect(daemon.calls[0]).toBe('GET /containers/data/json')
})
