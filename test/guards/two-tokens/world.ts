/**
 * Runs the commands of the test with two tokens: the real CLI talks to the real API server, handlers
 * and control loops. The nodes are fakes that obey at once. The world records every reply.
 */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { formatPersonPass } from '../../../api/people/credentials.ts'
import { newApi } from '../../../api/server/server.ts'
import { assert } from '../../../lib/assert.ts'
import { silentLog } from '../../../lib/log.ts'
import { newSeededRandom } from '../../../lib/random.ts'
import { handleWrite } from '../../../manager/handlers.ts'
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'
import { awaitsCheckpoint } from '../../../manager/model/start-order.ts'
import { listOrders } from '../../../manager/model/volumes/orders.ts'
import type { Change } from '../../../manager/store/change.ts'
import type { View } from '../../../manager/store/view.ts'
import { lazyApiSigner } from '../../../node/io/lazy-signer.ts'
import { emptyCaller, type WriteReply, type WriteRequest } from '../../../proto/gen/control.ts'
import { emptyRouterStatus, emptyVolumeSupport } from '../../../proto/gen/objects.ts'
import { emptyVolumeReport } from '../../../proto/gen/volumes.ts'
import { ApiClient, type Reply } from '../../api-client.ts'
import { TestBackend, WALL_MS } from '../../backend.ts'
import { cluster, network, node } from '../../build.ts'
import { runCli } from '../../cli-world.ts'
import { connectAgent } from '../../mcp-agent.ts'
import type { Command } from './commands.ts'
import { type Actor, markOf, ownerOf, scopeOf, TOKENS } from './owners.ts'
import { PLANTED } from './tool-calls.ts'

export type Body = NonNullable<WriteRequest['body']>
export type Exchange = { readonly request: string; readonly status: number; readonly text: string }
/** A write that the leader has accepted, with the state before the control loops ran. */
export type Write = { readonly body: Body; readonly before: View; readonly after: View }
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
}

const NODES = ['node1', 'node2', 'node3']
const authority = await lazyApiSigner.createCa(WALL_MS)

/** Returns what the leader would change, without storing it. Throws if the leader refuses. */
export function foresee(view: View, body: Body, nodeId = ''): readonly Change[] {
  const caller = { ...emptyCaller, nodeId }
  const random = newSeededRandom(view.index)
  const context = { now: view.timeMs, wallMs: WALL_MS, random, caller, managers: [] }
  return handleWrite(view, { caller, body }, context).changes
}

class Leader extends TestBackend {
  readonly writes: Write[] = []
  override stepsMax = 12
  #written = this.store.view()

  override play(): void {
    this.#written = this.store.view()
    super.play()
  }

  override async write(body: Body, losses?: readonly string[]): Promise<WriteReply> {
    const before = this.store.view()
    const reply = await super.write(body, losses)
    this.writes.push({ body, before, after: this.#written })
    for (let round = 0; round < 8 && (this.#obeyOrders() || this.#awaitsPoint()); round++)
      this.play()
    return reply
  }

  /** A deployment that gets no point is rolled back. That must not happen during the next command. */
  #awaitsPoint(): boolean {
    return [...this.store.view().services.list()].some(awaitsCheckpoint)
  }

  /** Lets the nodes end the jobs that users wait for. The files of an import never come. */
  #obeyOrders(): boolean {
    const { index } = this.store.view()
    for (const nodeId of NODES)
      for (const order of listOrders(this.store.view(), nodeId).orders) {
        const { volumeId, jobId, kind } = order
        const { operation, claim } = this.store.view().volumes.get(volumeId) ?? {}
        if (operation?.kind === 'import' || (operation ?? claim) === undefined) continue
        const report = {
          ...emptyVolumeReport,
          volumeId,
          jobId,
          state: 'done',
          hasSnapshots: order.wantsSnapshots,
          hasBlockFile: order.wantsBlockFile,
          snapshot: kind === 'backup' || kind === 'restore' ? 'abcd1234' : '',
        } as const
        const statusReport = { nodeId, instance: '', updates: [], volumeReports: [report] }
        this.commit(foresee(this.store.view(), { kind: 'statusReport', statusReport }, nodeId))
      }
    return this.store.view().index !== index
  }
}

function newLeader(): Leader {
  const volumeSupport = {
    ...emptyVolumeSupport,
    rsync: true,
    btrfs: true,
    restic: true,
    mirrors: true,
  }
  return new Leader({
    clusters: [cluster({ clusterVersion: CLUSTER_VERSION, spec: { waitsForVolumes: true } })],
    nodes: NODES.map((id) =>
      node({
        id,
        description: {
          hostname: id.replace('node', 'h'),
          version: CLUSTER_VERSION,
          imagePort: 7_946,
          router: emptyRouterStatus,
          volumeSupport,
          plugins: [
            ...['overlay', 'weave'].map((name) => ({ type: 'Network', name })),
            { type: 'IPAM', name: 'weave' },
          ],
        },
      }),
    ),
    networks: [network({ id: 'ingress', spec: { ingress: true } })],
  })
}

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
  readonly #tokens = new Map<Actor, string>()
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
    await once(world.#server.listen(world.#socket), 'listening')
    return world
  }

  view(): View {
    return this.#leader.store.view()
  }

  async run(command: Command): Promise<Step> {
    this.#pass = undefined
    await this.#replaceRemovedTokens()
    if (command.isByPerson) this.#pass = this.#signIn(command.actor)
    this.#exchanges.length = 0
    this.#leader.writes.length = 0
    const tags: string[] = []
    this.#leader.build = async ({ names }) => {
      tags.push(...names)
      return `sha256:${'1'.repeat(64)}`
    }
    const before = this.view()
    const output = await (/^[A-Z]/.test(command.line) ? this.#ask(command) : this.#type(command))
    const [exchanges, writes] = [[...this.#exchanges], [...this.#leader.writes]]
    return { command, before, after: this.view(), exchanges, writes, tags, output }
  }

  async close(): Promise<void> {
    this.#server.close().closeAllConnections()
    await this.#api.close()
    rmSync(this.#folder, { recursive: true })
  }

  async #replaceRemovedTokens(): Promise<void> {
    for (const token of TOKENS) {
      if ([...this.view().tokens.list()].some(({ name }) => name === token)) continue
      const line = `token create ${token} ${scopeOf(token)}`
      const output = await this.#type({ actor: 'admin', line })
      const secret = /TSWTKN-1-[\w-]+/.exec(output)?.[0]
      assert(secret !== undefined, 'the token is printed', { output })
      this.#tokens.set(token, secret)
    }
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
    const env = { TSSWARM_TOKEN: this.#tokens.get(actor) ?? '', MARK }
    const { out, err } = await runCli(`unix://${this.#socket}`, words, { env })
    return out + err
  }

  /** The line is the server's command, followed by the name of the tool. */
  async #callTool({ actor, line, input }: Command): Promise<string> {
    const words = line.split(' ')
    const env = { TSSWARM_TOKEN: this.#tokens.get(actor) ?? '', MARK: PLANTED }
    const agent = await connectAgent(`unix://${this.#socket}`, words.slice(1, -1), { env })
    return agent
      .call(words.at(-1) ?? '', Object(input))
      .catch(String)
      .finally(agent.close)
  }

  async #ask({ actor, line, input }: Command): Promise<string> {
    const body = line.endsWith('/certificates') && input ? await certify(String(input)) : input
    const authorization = `Bearer ${this.#tokens.get(actor)}`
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
