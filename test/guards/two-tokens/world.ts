/**
 * Runs the commands of the test with two tokens: the real CLI talks to the real API server, in
 * front of the swarm of `leader.ts`. The world records every reply.
 */
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { formatPersonPass } from '../../../api/people/credentials.ts'
import { newApi } from '../../../api/server/server.ts'
import { assert } from '../../../lib/assert.ts'
import { silentLog } from '../../../lib/log.ts'
import type { View } from '../../../manager/store/view.ts'
import { lazyApiSigner } from '../../../node/io/lazy-signer.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { ApiClient, type Reply } from '../../api-client.ts'
import { WALL_MS } from '../../backend.ts'
import { runCli } from '../../cli-world.ts'
import { connectAgent } from '../../mcp-agent.ts'
import type { Command } from './commands.ts'
import type { Marker } from './disks.ts'
import { newLeader, type Write } from './leader.ts'
import { type Actor, markOf, ownerOf, scopeOf, TOKENS } from './owners.ts'
import { PLANTED } from './tool-calls.ts'

export type Exchange = { readonly request: string; readonly status: number; readonly text: string }
/** What one command has done. */
export type Step = {
  readonly command: Command
  readonly before: View
  readonly after: View
  readonly exchanges: readonly Exchange[]
  readonly writes: readonly Write[]
  /** The tags that builds have set. */
  readonly tags: readonly string[]
  readonly output: string
  /** The tasks that run afterwards, with the markers in their images and volumes. */
  readonly running: ReadonlyMap<Task, readonly Marker[]>
}

/** A token with the secret that was printed for it. */
type Key = { readonly id: string; readonly secret: string }

/** With more files than this, a mounted folder is packed into the image. */
const SMALL_FOLDER = 100
const authority = await lazyApiSigner.createCa(WALL_MS)

export class World {
  readonly #leader = newLeader()
  readonly #api = newApi({
    backend: this.#leader,
    log: silentLog,
    signer: lazyApiSigner,
    wallMs: () => WALL_MS,
  })
  readonly #client = new ApiClient(this.#leader, this.#api)
  readonly #folder = mkdtempSync(join(tmpdir(), 'two-tokens-'))
  readonly #socket = join(this.#folder, 'api.sock')
  readonly #tokens = new Map<Actor, Key>()
  #backup: View | undefined
  readonly #exchanges: Exchange[] = []
  /** The pass that replaces the token in the requests of the present command. */
  #pass: string | undefined
  /** Passes the CLI's requests on, so that the test also sees what the CLI does not print. */
  readonly #relay: RequestListener = async (request, response) => {
    const { authorization = '', 'user-agent': agent = '' } = request.headers
    const headers = {
      ...Object.fromEntries(
        Object.entries(request.headers).filter(([name]) => /^(?:tsswarm|x)-/.test(name)),
      ),
      authorization,
      'user-agent': agent,
    }
    const body = (await text(request)) || undefined
    const reply = await this.#send(`${request.method} ${request.url}`, body, headers)
    for (const [name, value] of Object.entries(reply.headers))
      if (name !== 'transfer-encoding') response.setHeader(name, String(value))
    response.writeHead(reply.status).end(reply.bytes)
  }
  readonly #server = createServer(this.#relay).on('checkExpectation', this.#relay)

  static async start(): Promise<World> {
    const world = new World()
    const { images, disks } = world.#leader
    images.resolveOwn = async (name) => {
      const image = disks.findImage(name)
      const platforms = [{ os: 'linux', architecture: 'amd64', variant: '' }]
      return image && { ...image, platforms, taggedMs: image.origin?.taggedMs ?? 0 }
    }
    await once(world.#server.listen(world.#socket), 'listening')
    return world
  }

  view(): View {
    return this.#leader.store.view()
  }

  async run(command: Command): Promise<Step> {
    this.#pass = undefined
    if (command.actor !== 'thief') await this.#renewTokens()
    if (command.isByPerson) this.#pass = this.#signIn(command.actor)
    this.#exchanges.length = 0
    this.#leader.writes.length = 0
    this.#leader.tags.length = 0
    const before = this.view()
    const output = await this.#carryOut(this.#withImages(command))
    const after = this.view()
    const running = new Map(
      [...after.tasks.list()]
        .filter(({ status }) => status?.state === 'running')
        .map((task) => [task, this.#leader.disks.read(task)]),
    )
    const [exchanges, writes] = [[...this.#exchanges], [...this.#leader.writes]]
    const tags = [...this.#leader.tags]
    return { command, before, after, exchanges, writes, tags, output, running }
  }

  async close(): Promise<void> {
    this.#server.close().closeAllConnections()
    await this.#api.close()
    rmSync(this.#folder, { recursive: true })
  }

  async #carryOut(command: Command): Promise<string> {
    const { actor, line } = command
    // A request without a token is the administrator's.
    if (actor === 'thief' && !this.#tokens.has(actor)) return ''
    if (line === 'backup create') this.#backup = this.view()
    else if (line !== 'backup restore')
      return /^[A-Z]/.test(line) ? this.#ask(command) : this.#type(command)
    else if (this.#backup !== undefined) this.#leader.restore(this.#backup)
    return ''
  }

  /** Fills in `<tag:PART>` and `<digest:PART>` of the newest build, as if their sender had learnt them. */
  #withImages(command: Command): Command {
    const fill = (text: string): string =>
      text.replaceAll(/<(tag|digest):([\w-]+)>/g, (_, kind, part) => {
        const { name = 'none', digest = `sha256:${'0'.repeat(64)}` } =
          this.#leader.disks.searchImage(part) ?? {}
        return kind === 'tag' ? name : digest
      })
    const input = command.input && JSON.parse(fill(JSON.stringify(command.input)))
    return { ...command, line: fill(command.line), input }
  }

  /** Acts as a careful administrator, who replaces removed tokens and resumes only the others. */
  async #renewTokens(): Promise<void> {
    const type = (line: string): Promise<string> => this.#type({ actor: 'admin', line })
    for (const name of [...TOKENS, 'viewer' as const]) {
      const find = () => [...this.view().tokens.by('name', name)][0]
      const [stored, held] = [find(), this.#tokens.get(name)]
      if (stored !== undefined && stored.id === held?.id) {
        if (stored.isPaused) await type(`token resume ${name}`)
        continue
      }
      if (stored !== undefined) await type(`token rm ${name}`)
      else if (held !== undefined) this.#tokens.set('thief', held)
      const output = await type(`token create ${name} ${scopeOf(name)}`)
      const secret = /TSWTKN-1-[\w-]+/.exec(output)?.[0]
      assert(secret !== undefined, 'the token is printed', { output })
      this.#tokens.set(name, { id: find()?.id ?? '', secret })
    }
  }

  /** Writes the folder `app` for a build, and the large folder `conf`. Both have the marker. */
  #writeProject(mark: string): void {
    const write = (path: string, text: string): void =>
      writeFileSync(join(this.#folder, path), text)
    mkdirSync(join(this.#folder, 'app'), { recursive: true })
    if (mkdirSync(join(this.#folder, 'conf'), { recursive: true }))
      for (let at = 0; at < SMALL_FOLDER; at++) write(`conf/${at}`, '')
    write('app/Dockerfile', 'FROM scratch\nCOPY . /app\n')
    for (const path of ['app/code', 'conf/key']) write(path, mark)
  }

  /** Makes the token trust a person, and signs a pass in place of a provider's answer. */
  #signIn(actor: Actor): string | undefined {
    const [known] = this.view().tokens.by('name', actor)
    if (known === undefined) return undefined
    const claims = [{ name: 'groups', values: [actor] }]
    const trust = { issuer: 'https://id.invalid', audience: '', claims }
    const client = { id: 'swarm', secret: markOf('admin', 'admin'), scopes: [], omitted: [] }
    const token = { ...known, trust, client }
    if (!known.client) this.#leader.commit([{ kind: 'update', table: 'tokens', object: token }])
    const person = { name: `${actor}@id.invalid`, id: `${trust.issuer} ${actor}` }
    return formatPersonPass({ token, id: actor, person, untilMs: WALL_MS + 1 })
  }

  async #type({ actor, line, input = '' }: Command): Promise<string> {
    if (line.startsWith('mcp ')) return this.#callTool({ actor, line, input })
    const file = join(this.#folder, 'compose.yaml')
    if (line.includes('FILE'))
      writeFileSync(file, typeof input === 'string' ? input : JSON.stringify(input))
    const words = line.split(' ').map((word) => (word === 'FILE' ? file : word))
    const MARK = markOf(actor === 'admin' ? ownerOf(words.at(-1)) : actor, 'admin')
    if (/"build"|\.\/conf/.test(JSON.stringify(input))) this.#writeProject(MARK)
    const env = { TSSWARM_TOKEN: this.#tokens.get(actor)?.secret ?? '', MARK }
    const { out, err } = await runCli(`unix://${this.#socket}`, words, { env })
    return out + err
  }

  /** The line is the server's command, followed by the name of the tool. */
  async #callTool({ actor, line, input }: Command): Promise<string> {
    const words = line.split(' ')
    const env = { TSSWARM_TOKEN: this.#tokens.get(actor)?.secret ?? '', MARK: PLANTED }
    const agent = await connectAgent(`unix://${this.#socket}`, words.slice(1, -1), { env })
    return agent
      .call(words.at(-1) ?? '', Object(input))
      .catch(String)
      .finally(agent.close)
  }

  async #ask({ actor, line, input }: Command): Promise<string> {
    const body = line.endsWith('/certificates') && input ? await certify(String(input)) : input
    const authorization = `Bearer ${this.#tokens.get(actor)?.secret}`
    return (await this.#send(line, body, { authorization })).text
  }

  async #send(request: string, body: unknown, headers: Record<string, string>): Promise<Reply> {
    const own = this.#pass === undefined ? {} : { authorization: `Bearer ${this.#pass}` }
    const reply = await this.#client.askUnchecked(request, body, { ...headers, ...own })
    this.#exchanges.push({ request, status: reply.status, text: reply.text })
    return reply
  }
}

async function certify(names: string): Promise<object> {
  const hosts = names.split(' ')
  const life = { nowMs: WALL_MS, notAfterMs: Date.UTC(2099, 0) }
  const issued = await lazyApiSigner.issue(
    { usage: 'server', commonName: 'test', hosts, ...life },
    authority,
  )
  return { Certificate: issued.certificatePem, Key: issued.keyPem }
}
