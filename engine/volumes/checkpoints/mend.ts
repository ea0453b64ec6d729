/**
 * Repairs damaged blocks of a mounted file and of its mirror (docs/contributing/mirrors.md#the-scrub).
 * A chunk must equal the newest checkpoint unless the front has seen a write to it since. Without
 * that bitmap, a newer chunk cannot be told from a damaged one, and nothing is repaired.
 */
import { isCode } from '../../../lib/errors.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import type { BlockMount, WatchRequest } from '../blocks/block-mount.ts'
import { BLOCK_BYTES, type Block, hashBlocks } from '../blocks/catch-up.ts'
import { type Base, findTracked, openBase } from './capture.ts'
import { CHUNK_BYTES, chunkAt } from './chunks.ts'
import type { History } from './history.ts'
import { replaceBlock } from './write-hold.ts'

export type MenderOptions = {
  readonly programs: Programs
  readonly history: History
  readonly file: BlockFile
  readonly mount: BlockMount
  readonly count: number
  readonly watch: WatchRequest
  /** Runs `work` while no checkpoint is made or used. */
  readonly whenIdle: <T>(work: () => Promise<T>) => Promise<T>
  readonly onMended: (offset: number) => void
}

export class Mender implements AsyncDisposable {
  readonly #options: MenderOptions
  /** It may be outdated, so it only says which blocks need no closer look. */
  #base: Base | undefined

  constructor(options: MenderOptions) {
    this.#options = options
  }

  /** For a catch-up. Returns the blocks as they should be, and repairs those of the home that are not. */
  async correct(blocks: readonly Block[]): Promise<readonly Block[]> {
    const { history, mount, whenIdle } = this.#options
    if (this.#base === undefined && (await findTracked(history, mount)) === undefined)
      this.#base = { image: undefined, isChanged: undefined }
    if (!(await this.#isDoubtful(blocks))) return blocks
    return whenIdle(async () => {
      await this.#renew()
      const corrected: Block[] = []
      for (const block of blocks) {
        const data = (await this.#isDoubtful([block])) && (await this.#readRight(block))
        if (data && !data.equals(block.data)) await this.#replace(block, data)
        corrected.push(data ? { ...block, data } : block)
      }
      return corrected
    })
  }

  /** For a scrub. Returns whether all these blocks are right on both sides now. */
  settle(blocks: readonly Block[]): Promise<boolean> {
    return this.#options.whenIdle(async () => {
      await this.#renew()
      let isSettled = true
      for (const block of blocks) {
        const data = await this.#readRight(block)
        const isMended =
          data && (await this.#isCertain(block, data)) && (await this.#replace(block, data))
        isSettled &&= isMended === true
      }
      return isSettled
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#base?.image?.[Symbol.asyncDispose]()
  }

  async #renew(): Promise<void> {
    const { history, mount, count } = this.#options
    const former = this.#base?.image
    this.#base = await openBase(history, mount, count)
    await former?.[Symbol.asyncDispose]()
  }

  async #isDoubtful(blocks: readonly Block[]): Promise<boolean> {
    if (this.#base === undefined) return true
    const { image, isChanged } = this.#base
    if (image === undefined || isChanged === undefined) return false
    const chunks = blocks.flatMap(listChunks)
    const unlike = await image.listUnlike(chunks, Buffer.concat(blocks.map(({ data }) => data)))
    return unlike.some((chunk) => chunk < image.slots.length && !isChanged(chunk))
  }

  /** Returns the home's block, with the checkpoint's version of each chunk that nobody has written. */
  async #readRight(block: Block): Promise<Buffer | undefined> {
    const { image, isChanged } = this.#base ?? {}
    if (image === undefined || isChanged === undefined || block.offset >= image.sizeBytes)
      return undefined
    const chunks = listChunks(block)
    const saved = await image.read(chunks).catch((error: unknown) => {
      if (!isCode(error, 'data-loss')) throw error
    })
    return saved
      ? Buffer.concat(chunks.map((chunk, at) => chunkAt(isChanged(chunk) ? block.data : saved, at)))
      : undefined
  }

  /**
   * A checkpoint is read from the home, and may have taken its damage in. So it does not count against
   * a mirror whose block another checkpoint has.
   */
  async #isCertain(block: Block, right: Buffer): Promise<boolean> {
    const { history } = this.#options
    const isMirrors = (data: Buffer): boolean => hashBlocks(data).equals(block.mirrorHash)
    if (isMirrors(right)) return true
    const chunks = listChunks(block)
    if (chunks.some((chunk) => this.#base?.isChanged?.(chunk))) return false
    for (const { id } of await history.list()) {
      await using image = await history.open(id)
      if (image && isMirrors(await image.readUnchecked(chunks))) return false
    }
    return true
  }

  async #replace({ offset, data: found }: Block, right: Buffer): Promise<boolean> {
    const { programs, file, watch, onMended } = this.#options
    const isDone = await watch(replaceBlock(programs, file, { offset, found, right }))
    if (isDone) onMended(offset)
    return isDone
  }
}

export function listChunks({ offset }: Block): readonly number[] {
  return Array.from({ length: BLOCK_BYTES / CHUNK_BYTES }, (_, at) => offset / CHUNK_BYTES + at)
}
