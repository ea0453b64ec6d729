/** Plays the node that gets the uploads and merges of a project's folders. Its volumes are real folders. */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { unpack } from '../engine/files/unpack.ts'
import { Merges } from '../engine/volumes/data/merges.ts'
import { messageOf, SwarmError } from '../lib/errors.ts'
import { readTar } from '../lib/io/tar.ts'
import type { FromContainer, ToContainer } from '../proto/gen/container-streams.ts'
import { SUMS_FILE } from '../rules/data/folder-merge.ts'
import type { StackSwarm } from './stack-swarm.ts'

export class FolderNode {
  /** This list has the entries of each upload, as `NAME MODE TEXT`. */
  readonly uploads: string[][] = []
  /** The node calls this when an upload begins, and before each step of a merge. */
  onRequest: (step: string) => void = () => undefined
  readonly #swarm: StackSwarm
  readonly #merges = new Merges({
    host: { run: async () => ({ exitCode: 0, stdout: '', stderr: '' }) },
    live: {
      read: async ({ name }) => ({
        folder: this.pathOf(name, '..'),
        data: this.pathOf(name),
        subvolume: undefined,
        blockFile: undefined,
        [Symbol.asyncDispose]: async () => undefined,
      }),
    },
  })

  constructor(swarm: StackSwarm) {
    this.#swarm = swarm
    swarm.cli.backend.container = () => {
      const pieces: Uint8Array[] = []
      const ended = Promise.withResolvers<void>()
      let first: ToContainer['body']
      const answer = (): Promise<Uint8Array> =>
        ended.promise.then(() => this.#answer(first, pieces))
      return {
        signal: new AbortController().signal,
        close: () => undefined,
        send: async ({ body }) => {
          first ??= body
          if (body?.kind !== 'input') return
          const isFirst = pieces.push(body.input.data) === 1
          if (isFirst && first?.kind === 'uploadToVolume') this.onRequest('upload')
          if (body.input.end) ended.resolve()
        },
        async *[Symbol.asyncIterator](): AsyncGenerator<FromContainer> {
          try {
            yield { body: { kind: 'output', output: { kind: 'stdout', data: await answer() } } }
            yield { body: { kind: 'exit', exit: { exitCode: 0 } } }
          } catch (error) {
            const code = error instanceof SwarmError ? error.code : 'unknown'
            yield { body: { kind: 'refusal', refusal: { code, message: messageOf(error) } } }
          }
        },
      }
    }
  }

  pathOf(volume: string, file = ''): string {
    const data = this.#swarm.pathOf(join('.node', volume, '_data'))
    mkdirSync(data, { recursive: true })
    return join(data, file)
  }

  async #answer(request: ToContainer['body'], pieces: readonly Uint8Array[]): Promise<Uint8Array> {
    if (request?.kind === 'mergeIntoVolume') {
      this.onRequest(request.mergeIntoVolume.step)
      const reply = await this.#merges.merge(request.mergeIntoVolume, ReadableStream.from(pieces))
      return Buffer.from(JSON.stringify(reply))
    }
    const lines: string[] = []
    for await (const { entry, data } of readTar(pieces)) {
      let text = entry.target
      for await (const piece of data) text += Buffer.from(piece).toString('utf8', 0, 20)
      if (entry.name !== SUMS_FILE)
        lines.push(`${entry.name} ${entry.mode.toString(8)} ${text}`.trim())
    }
    this.uploads.push(lines)
    const id = request?.kind === 'uploadToVolume' ? request.uploadToVolume.volumeId : ''
    const name = this.#swarm.view().volumes.get(id)?.name ?? ''
    const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 }
    await unpack(this.pathOf(name), '/', ReadableStream.from(pieces), { owner })
    return new Uint8Array()
  }
}
