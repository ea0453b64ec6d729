/**
 * Keeps a full comparison from spreading damage that came before the present mount, for which no bitmap
 * lists the writes (docs/contributing/mirrors.md#after-a-crash). A block is in doubt if the mirror has
 * the last checkpoint's version of it, and its file has not changed since that checkpoint. That is strong
 * evidence but no proof, so each side keeps its version, and a user decides.
 */
import { createInterface } from 'node:readline'
import { getIdWallMs } from '../../../rules/data/checkpoints.ts'
import { sandboxed } from '../../runtime/sandbox.ts'
import { BLOCK_BYTES, type Block, hashBlocks } from '../blocks/catch-up.ts'
import { DirectFile } from '../blocks/direct-file.ts'
import { SECTOR_BYTES } from '../blocks/monitor.ts'
import { newFailure } from '../commands.ts'
import { CHUNK_BYTES } from './chunks.ts'
import type { Image } from './history.ts'
import { listChunks, type MenderOptions } from './mend.ts'

const SUPERBLOCK_AT = 1_024
/** The offsets of fields in ext4's superblock. The freeze of a checkpoint sets `writeTime`. */
const SUPER = { inodesPerGroup: 0x28, writeTime: 0x30, inodeBytes: 0x58, groupBytes: 0xfe } as const
const GROUP = { table: 0x08, bytes: 32 } as const
/** The seconds and the nanoseconds of an inode's last change. */
const INODE = { changed: 0x0c, changedExtra: 0x84 } as const
/**
 * Prints the written extents of each file whose last change is before a time, with its inode and that
 * change. A container chooses the names, so none is printed. The flags leave out extents without a place or without data.
 */
const LIST_OLD = String.raw`($top, $time) = @ARGV; @folders = ($top);
while (defined($folder = pop @folders)) {
  opendir D, $folder or next;
  while (defined($name = readdir D)) {
    @found = lstat "$folder/$name" or next;
    if (-d _) { push @folders, "$folder/$name" unless $name eq "." || $name eq ".."; next }
    -f _ && $found[12] && $found[10] < $time && sysopen F, "$folder/$name", 04000 or next;
    for ($at = 0; ioctl F, 0xC020660B, $map = pack "QQLLLL x3584", $at, ~0, 0, 0, 64, 0;) {
      $count = unpack "x20 L", $map or last;
      for (1 .. $count) {
        ($at, $place, $n, $flags) = unpack "QQQ x16 L", substr $map, 56 * $_ - 24, 56;
        print "$place $n @found[1, 10]\n" unless $flags & 0xB02;
        $at += $n
      }
      last if $flags & 1
    }
  }
}`

type FilePart = Record<'start' | 'end' | 'inode' | 'changed', number>
type Evidence = {
  /** The parts of the files that are older than the checkpoint, in their order on the disk. */
  readonly parts: readonly FilePart[]
  readonly listWritten: Awaited<ReturnType<MenderOptions['mount']['watchWrites']>>
}

export class Doubts implements AsyncDisposable {
  readonly #options: MenderOptions
  #image: Promise<Image | undefined> | undefined
  #evidence: Promise<Evidence> | undefined

  constructor(options: MenderOptions) {
    this.#options = options
  }

  /** Returns the blocks to send. Their sectors in doubt have the mirror's own version. */
  async spare(blocks: readonly Block[], signal: AbortSignal): Promise<readonly Block[]> {
    this.#image ??= this.#open()
    const image = await this.#image
    if (image === undefined) return blocks
    return Array.fromAsync(blocks, (block) => this.#spare(image, block, signal))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await (await this.#image?.catch(() => undefined))?.[Symbol.asyncDispose]()
  }

  async #open(): Promise<Image | undefined> {
    const { history, mount } = this.#options
    const { startedWallMs = 0 } = mount.front
    const held = (await history.list()).findLast(({ id }) => getIdWallMs(id) < startedWallMs)
    return held && history.open(held.id)
  }

  async #spare(image: Image, block: Block, signal: AbortSignal): Promise<Block> {
    const { offset, mirrorHash } = block
    if (!mirrorHash.some(Boolean)) return block
    const saved = await image.readUnchecked(listChunks(block))
    if (!hashBlocks(saved).equals(mirrorHash)) return block
    this.#evidence ??= this.#gather(image, signal)
    const { parts, listWritten } = await this.#evidence
    const data = Buffer.from(block.data)
    for (let at = 0; at < BLOCK_BYTES; at += SECTOR_BYTES) {
      const sector = saved.subarray(at, at + SECTOR_BYTES)
      if (sector.equals(data.subarray(at, at + SECTOR_BYTES))) continue
      const part = findPart(parts, offset + at)
      if (part && (await this.#isUnchanged(image, part))) sector.copy(data, at)
    }
    if (data.equals(block.data)) return block
    const written = await this.#options.whenIdle(listWritten)
    const isWritten = written.some(({ start, end }) => start < offset + BLOCK_BYTES && offset < end)
    return isWritten ? block : { ...block, data, doubtful: block.data }
  }

  /** An old time is not enough, because the volume may have gone back to a still older state. */
  async #isUnchanged(image: Image, { inode, changed }: FilePart): Promise<boolean> {
    const head = await readFrom(image, SUPERBLOCK_AT)
    const perGroup = head.readUInt32LE(SUPER.inodesPerGroup)
    const groupBytes = head.readUInt16LE(SUPER.groupBytes) || GROUP.bytes
    const group = await readFrom(
      image,
      SECTOR_BYTES + Math.floor((inode - 1) / perGroup) * groupBytes,
    )
    const tableAt = group.readUInt32LE(GROUP.table) * SECTOR_BYTES
    const at = tableAt + ((inode - 1) % perGroup) * head.readUInt16LE(SUPER.inodeBytes)
    const saved = await readFrom(image, at)
    if (saved.length <= INODE.changedExtra || saved.readUInt32LE(INODE.changed) !== changed)
      return false
    await using direct = await DirectFile.open(this.#options.file.path, 'read')
    const inside = at % SECTOR_BYTES
    const present = (await direct.read(at - inside, SECTOR_BYTES)).subarray(inside)
    return Object.values(INODE).every(
      (each) => saved.readUInt32LE(each) === present.readUInt32LE(each),
    )
  }

  /** A write shows in its file's time if it came before the walk, and in the bitmap otherwise. */
  async #gather(image: Image, signal: AbortSignal): Promise<Evidence> {
    const { programs, file, mount } = this.#options
    const listWritten = await mount.watchWrites()
    const seconds = (await readFrom(image, SUPERBLOCK_AT)).readUInt32LE(SUPER.writeTime)
    const argv = ['perl', '-e', LIST_OLD, file.data, String(seconds)]
    const { io, ended } = await programs.start(sandboxed(argv, { live: file.data }), { signal })
    const parts: FilePart[] = []
    for await (const line of createInterface({ input: io })) {
      const [start = 0, length = 0, inode = 0, changed = 0] = line.split(' ').map(Number)
      parts.push({ start, end: start + length, inode, changed })
    }
    const { code, stderr } = await ended
    if (code !== 0) throw newFailure('the search for unchanged files', code, stderr)
    return { parts: parts.sort((a, b) => a.start - b.start), listWritten }
  }
}

/** Returns the checkpoint's bytes from this offset to the end of its chunk. */
async function readFrom(image: Image, at: number): Promise<Buffer> {
  return (await image.readUnchecked([Math.floor(at / CHUNK_BYTES)])).subarray(at % CHUNK_BYTES)
}

function findPart(parts: readonly FilePart[], at: number): FilePart | undefined {
  let [low, high] = [0, parts.length]
  while (low < high) {
    const middle = (low + high) >> 1
    if ((parts[middle]?.end ?? 0) <= at) low = middle + 1
    else high = middle
  }
  const part = parts[low]
  return part && part.start <= at ? part : undefined
}
