/** A fake swarm of three nodes and a project folder, for tests that deploy the stack `shop`. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { json } from 'node:stream/consumers'
import { assert } from '../lib/assert.ts'
import { CLUSTER_VERSION } from '../manager/model/cluster-version.ts'
import type { View } from '../manager/store/view.ts'
import type { Node, Service } from '../proto/gen/objects.ts'
import { isWanted } from '../proto/task-state.ts'
import { TestBackend } from './backend.ts'
import { cluster, node } from './build.ts'
import { type CliResult, CliSwarm } from './cli-world.ts'

type Files = Readonly<Record<string, string>>
type Options = { readonly files?: Files; readonly nodes?: number }

export class StackSwarm {
  readonly cli: CliSwarm
  readonly #folder = mkdtempSync(join(tmpdir(), 'stack-swarm-'))

  private constructor(cli: CliSwarm) {
    this.cli = cli
  }

  /** The nodes have the ids `node1`, `node2` and so on, and the hostnames `h1`, `h2` and so on. */
  static async start(options: Options = {}): Promise<StackSwarm> {
    const { files = {}, nodes = 3 } = options
    const backend = new TestBackend({
      clusters: [cluster({ spec: { waitsForVolumes: true } })],
      nodes: Array.from({ length: nodes }, (_, at) => newNode(`node${at + 1}`, [])),
    })
    const swarm = new StackSwarm(await CliSwarm.start(backend))
    swarm.write(files)
    return swarm
  }

  pathOf(name: string): string {
    return join(this.#folder, name)
  }

  write(files: Files): void {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(this.pathOf(name)), { recursive: true })
      writeFileSync(this.pathOf(name), text)
    }
  }

  /** Deploys this Compose file, or else the last one. It does not wait for tasks. */
  deploy(file?: string, ...flags: readonly string[]): Promise<CliResult> {
    if (file !== undefined) this.write({ 'compose.yaml': file })
    const usual = ['--resolve-image', 'never', '--detach', '--file', this.pathOf('compose.yaml')]
    return this.cli.run('stack', 'deploy', ...usual, ...flags, 'shop')
  }

  /** Sends a request without the headers of tsswarm's own client, and returns the reply. */
  postAsDocker(path: string, body: unknown): Promise<unknown> {
    const socketPath = this.cli.host.replace('unix://', '')
    const headers = { 'content-type': 'application/json' }
    return new Promise((resolve, reject) =>
      request({ socketPath, path, method: 'POST', headers }, (reply) => resolve(json(reply)))
        .on('error', reject)
        .end(JSON.stringify(body)),
    )
  }

  view(): View {
    return this.cli.backend.store.view()
  }

  /** Returns the service that has this key in the Compose file. */
  getService(key: string): Service {
    const [service] = this.view().services.by('name', `shop_${key}`)
    assert(service !== undefined, 'the service exists', { key })
    return service
  }

  listTaskIds(): readonly string[] {
    const tasks = [...this.view().tasks.list()]
    return tasks.filter(({ desiredState }) => isWanted(desiredState)).map(({ id }) => id)
  }

  /** Returns the node of each task of these services. */
  listNodeIds(...keys: readonly string[]): readonly string[] {
    return keys.flatMap((key) =>
      [...this.view().tasks.by('service', this.getService(key).id)].map(({ nodeId }) => nodeId),
    )
  }

  reportVolumes(nodeId: string, names: readonly string[]): void {
    const known = this.view().nodes.get(nodeId)
    assert(known !== undefined, 'the node exists', { nodeId })
    const object = { ...known, description: newNode(nodeId, names).description }
    this.cli.backend.commit([{ kind: 'update', table: 'nodes', object }])
  }

  async close(): Promise<void> {
    await this.cli.close()
    rmSync(this.#folder, { recursive: true })
  }
}

function newNode(id: string, names: readonly string[]): Node {
  const volumes = names.map((name) => ({
    name,
    hasOptions: false,
    hasPlugin: false,
    hasUnclaimedFiles: false,
    database: '',
  }))
  const volumeSupport = {
    rsync: true,
    btrfs: true,
    restic: true,
    mirrors: true,
    isPartial: false,
    volumes,
    listsCopies: false,
    copies: [],
    filling: new Map(),
  }
  return node({
    id,
    description: { hostname: id.replace('node', 'h'), version: CLUSTER_VERSION, volumeSupport },
  })
}
