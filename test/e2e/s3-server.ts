/**
 * Runs SeaweedFS as an S3 server for tests. Debian has no S3 server, so micromamba installs this one
 * from conda-forge into `.cache`.
 */
import { execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  closeSync,
  existsSync,
  globSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { assert } from '../../lib/assert.ts'
import { ROOT } from '../tools.ts'

const VERSION = '4.18'
const HOME = join(ROOT, '.cache', `seaweedfs-${VERSION}`)
const WEED = join(HOME, 'bin', 'weed')
const KEY_ID = 'tsswarmtest'
const READER_ID = 'tsswarmreader'
const KEY = 'secret/of+the=test'
const BUCKET = 'backups'
const PORT_FLAGS = ['s3', 'master', 'volume', 'filer'].flatMap((part) => [
  `-${part}.port`,
  `-${part}.port.grpc`,
])

export type S3Options = {
  /** The IPv4 address on which S3 listens. The server's inner parts listen only on loopback. */
  readonly address?: string
  /** The command that enters a host, such as `['ip', 'netns', 'exec', NAME]`. */
  readonly enter?: readonly string[]
}

export type S3Server = {
  /** `s3:http://ADDRESS:PORT`, without a bucket. */
  readonly endpoint: string
  /** The endpoint with a bucket that exists. A path can be appended. */
  readonly repository: string
  /** The contents of the secret with the keys. */
  readonly credentials: string
  /** Keys that may only list and read. */
  readonly readerCredentials: string
  readonly pid: number
  /** Kills the server and deletes its data. */
  readonly stop: () => Promise<void>
}

/** Installs the server if it is missing. Returns what the user must do if that fails. */
export function installS3Server(): string | undefined {
  if (existsSync(WEED)) return undefined
  const args = ['create', '-q', '-y', '-p', HOME, '-c', 'conda-forge', `seaweedfs==${VERSION}`]
  const { status, error } = spawnSync('micromamba', args, { stdio: 'inherit' })
  if (error !== undefined)
    return `the tests of backups need SeaweedFS ${VERSION}: install micromamba (https://mamba.readthedocs.io) and run the tests again, or save the program as ${WEED}`
  return status === 0 ? undefined : `this command failed: micromamba ${args.join(' ')}`
}

/** Starts a server, and resolves when it stores objects. */
export async function startS3Server(options: S3Options = {}): Promise<S3Server> {
  const { address = '127.0.0.1', enter = [] } = options
  const obstacle = installS3Server()
  if (obstacle !== undefined) throw new Error(obstacle)
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-s3-'))
  const credentials = [{ accessKey: KEY_ID, secretKey: KEY }]
  const reader = [{ accessKey: READER_ID, secretKey: KEY }]
  const identities = [
    { name: 'test', credentials, actions: ['Admin', 'Read', 'Write', 'List'] },
    { name: 'reader', credentials: reader, actions: ['Read', 'List'] },
  ]
  writeFileSync(join(folder, 's3.json'), JSON.stringify({ identities }))
  const ports = await findFreePorts(PORT_FLAGS.length)
  const [program = '', ...args] = [
    ...[...enter, 'setpriv', '--pdeathsig', 'KILL', WEED, 'server', `-dir=${folder}`],
    ...['-ip=127.0.0.1', '-ip.bind=127.0.0.1', '-master.telemetry=false', '-master.peers=none'],
    ...['-master.volumeSizeLimitMB=1024', '-volume.max=64', '-volume.minFreeSpace=0'],
    ...['-s3', `-s3.ip.bind=${address}`, `-s3.config=${folder}/s3.json`, '-s3.port.iceberg=0'],
    ...[`-s3.localSocket=${folder}/s3.sock`, `-filer.localSocket=${folder}/filer.sock`],
    ...PORT_FLAGS.map((flag, at) => `${flag}=${ports[at]}`),
  ]
  const log = openSync(join(folder, 'log'), 'w')
  const child = spawn(program, args, { cwd: folder, stdio: ['ignore', log, log] })
  closeSync(log)
  const exited = once(child, 'exit')
  const url = `http://${address}:${ports[0]}`
  for (const path of [BUCKET, `${BUCKET}/ready`])
    while (!(await put(enter, `${url}/${path}`))) {
      if (child.exitCode !== null) throw new Error(readFileSync(join(folder, 'log'), 'utf8'))
      await delay(200)
    }
  assert(child.pid !== undefined, 'the S3 server has no process')
  return {
    endpoint: `s3:${url}`,
    repository: `s3:${url}/${BUCKET}`,
    credentials: `AWS_ACCESS_KEY_ID=${KEY_ID}\nAWS_SECRET_ACCESS_KEY=${KEY}\n`,
    readerCredentials: `AWS_ACCESS_KEY_ID=${READER_ID}\nAWS_SECRET_ACCESS_KEY=${KEY}\n`,
    pid: child.pid,
    stop: async () => {
      child.kill('SIGKILL')
      await exited
      rmSync(folder, { recursive: true, force: true })
      // No flag moves these sockets.
      for (const path of globSync(`/tmp/seaweedfs-*-grpc-{${ports.join(',')}}.sock`)) rmSync(path)
    },
  }
}

/** Returns different ports of the loopback address on which nothing listens. */
export async function findFreePorts(count: number): Promise<readonly number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const addresses = servers.map((server) => server.address())
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return addresses.map((address) => (typeof address === 'object' && address?.port) || 0)
}

async function put(enter: readonly string[], url: string): Promise<boolean> {
  const [program = '', ...args] = [
    ...[...enter, 'curl', '--silent', '--fail', '--noproxy', '*', '--request', 'PUT', url],
    ...['--aws-sigv4', 'aws:amz:us-east-1:s3', '--user', `${KEY_ID}:${KEY}`],
    ...['--header', 'x-amz-content-sha256: UNSIGNED-PAYLOAD', '--header', 'content-length: 0'],
  ]
  return promisify(execFile)(program, args).then(
    () => true,
    () => false,
  )
}
