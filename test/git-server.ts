/** A Git repository for tests, and an HTTPS server that serves it to those who have its token. */
import { execFileSync, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import { dirname, join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import { DAY_MS } from '../lib/clock.ts'
import { objectsAt, parseJson, textAt } from '../lib/json/json.ts'
import { lazyApiSigner } from '../node/io/lazy-signer.ts'

export const GIT_TOKEN = 'token-for-git'

export class GitRepository {
  readonly folder: string

  constructor(folder: string) {
    this.folder = folder
    mkdirSync(folder, { recursive: true })
    this.git(['init', '--initial-branch=main'])
  }

  git(args: readonly string[], input = ''): string {
    const env = { PATH: process.env['PATH'], HOME: this.folder, GIT_CONFIG_NOSYSTEM: '1' }
    const author = ['-c', 'user.name=Ada', '-c', 'user.email=ada@example.com']
    const options = { cwd: this.folder, env, input, encoding: 'utf8' } as const
    return execFileSync('git', [...author, ...args], options).trim()
  }

  /** Commits these files on top of the others, and returns the commit's id. */
  commit(subject: string, files: Readonly<Record<string, string>> = {}): string {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(this.folder, name)), { recursive: true })
      writeFileSync(join(this.folder, name), text)
    }
    this.git(['add', '--all'])
    this.git(['commit', '--allow-empty', '--message', subject])
    return this.git(['rev-parse', 'HEAD'])
  }

  /** Adds a submodule to the next commit. */
  pin(path: string, url: string, commit: string): void {
    mkdirSync(join(this.folder, path), { recursive: true })
    this.git(['update-index', '--add', '--cacheinfo', `160000,${commit},${path}`])
    for (const [key, value] of Object.entries({ path, url }))
      this.git(['config', '--file=.gitmodules', `submodule.${path}.${key}`, value])
  }

  /** Stores a file as git-lfs does, and returns its pointer. `stored` is what the server sends. */
  storeLarge(data: string, stored = data): string {
    const oid = createHash('sha256').update(data).digest('hex')
    const path = locateLarge(this.folder, oid)
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, stored)
    return `version https://git-lfs.github.com/spec/v1\noid sha256:${oid}\nsize ${data.length}\n`
  }
}

export type GitServer = {
  /** The address of `root`. The name of a repository can be appended. */
  readonly url: string
  readonly authority: string
  /** The paths that were requested. */
  readonly asked: readonly string[]
  /** The paths that were requested with the token. */
  readonly authorized: readonly string[]
  readonly close: () => void
}

/**
 * Serves the repositories in `root`, with their files in Git LFS. The name `moved` redirects to
 * `shop`. Names that begin with `public` need no token. `away/HOST/PATH` redirects to that host.
 */
export async function startGitServer(root: string, host = '127.0.0.1'): Promise<GitServer> {
  const nowMs = Date.now()
  const ca = await lazyApiSigner.createCa(nowMs)
  const wanted = { commonName: 'git', hosts: [host], nowMs, notAfterMs: nowMs + DAY_MS }
  const { certificatePem, keyPem } = await lazyApiSigner.issue({ ...wanted, usage: 'server' }, ca)
  const [asked, authorized]: [string[], string[]] = [[], []]
  const server = createServer({ cert: certificatePem, key: keyPem }, (request, response) => {
    const { url = '', headers } = request
    asked.push(url)
    const hasToken = atob(headers.authorization?.slice('Basic '.length) ?? '').endsWith(
      `:${GIT_TOKEN}`,
    )
    if (hasToken) authorized.push(url)
    if (url.startsWith('/away/'))
      response.writeHead(307, { location: url.replace('/away/', 'https://') }).end()
    else if (url.startsWith('/moved/'))
      response.writeHead(301, { location: url.replace('moved', 'shop') }).end()
    else if (!hasToken && !url.startsWith('/public'))
      response.writeHead(401, { 'www-authenticate': 'Basic realm="git"' }).end()
    else if (url.includes('/info/lfs/')) void serveLarge(root, request, response)
    else void runBackend(root, request, response)
  })
  await once(server.listen(0, host), 'listening')
  const address = server.address()
  const url = `https://${host}:${typeof address === 'object' ? address?.port : 0}/`
  const close = (): void => server.close().closeAllConnections()
  return { url, authority: ca.certificatePem, asked, authorized, close }
}

function locateLarge(repository: string, oid: string): string {
  return join(repository, '.git/lfs/objects', oid.slice(0, 2), oid.slice(2, 4), oid)
}

async function serveLarge(root: string, request: IncomingMessage, response: ServerResponse) {
  const { url = '', headers } = request
  const [name = '', last = ''] = url.split('/info/lfs/objects/')
  const folder = [name, name.replace(/\.git$/, '')].map((each) => join(root, each)).find(existsSync)
  if (last !== 'batch') return response.end(readFileSync(locateLarge(folder ?? root, last)))
  const header = { Authorization: headers.authorization }
  const objects = objectsAt(parseJson(await text(request)), 'objects').map((object) => {
    const oid = textAt(object, 'oid')
    const href = `https://${headers.host}${name}/info/lfs/objects/${oid}`
    return existsSync(locateLarge(folder ?? root, oid))
      ? { ...object, actions: { download: { href, header } } }
      : { ...object, error: { code: 404, message: 'Object does not exist' } }
  })
  response.setHeader('content-type', 'application/vnd.git-lfs+json')
  return response.end(JSON.stringify({ objects }))
}

async function runBackend(root: string, request: IncomingMessage, response: ServerResponse) {
  const [PATH_INFO, QUERY_STRING] = (request.url ?? '').split('?')
  const env = {
    PATH: process.env['PATH'],
    GIT_PROJECT_ROOT: root,
    GIT_HTTP_EXPORT_ALL: '1',
    GIT_PROTOCOL: String(request.headers['git-protocol'] ?? ''),
    REQUEST_METHOD: request.method,
    CONTENT_TYPE: request.headers['content-type'],
    PATH_INFO,
    QUERY_STRING,
  }
  const backend = spawn('git', ['http-backend'], { env, stdio: ['pipe', 'pipe', 'ignore'] })
  request.pipe(backend.stdin.on('error', () => undefined))
  const output = await buffer(backend.stdout)
  const end = output.indexOf('\r\n\r\n')
  const lines = output.subarray(0, end).toString().split('\r\n')
  const { Status = '200', ...headers } = Object.fromEntries(lines.map((line) => line.split(': ')))
  response.writeHead(Number.parseInt(Status, 10), headers).end(output.subarray(end + 4))
}
