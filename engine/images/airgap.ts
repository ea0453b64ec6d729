/**
 * Imports image archives from the airgap folder, so that the node needs no registry for those
 * images. Archives can be in OCI or Docker format and may be compressed. The folder is scanned at
 * startup and then periodically. A file is reimported only if its size or modification time
 * changes. `archive.ts` reads the archives.
 */
import { readdir, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { unlessAborted } from '../../lib/io/single-flight.ts'
import { objectAt, parseJsonObject, textAt, textsAt } from '../../lib/json/json.ts'
import type { Log } from '../../lib/log.ts'
import type { ContainerdClient } from '../containerd/client.ts'
import { inNamespace } from '../containerd/client.ts'
import { AIRGAP_LABEL } from '../containerd/labels.ts'
import type { Host } from '../runtime/host.ts'
import { ARCHIVE_EXTENSION, importArchive } from './archive.ts'
import { type Images, leaseKey } from './images.ts'

export type AirgapOptions = {
  readonly folder: string
  readonly stateDirectory: string
  readonly host: Pick<Host, 'run'>
  readonly log: Log
}

type ImportedArchive = { readonly stamp: string; readonly images: readonly string[] }

const SCAN_INTERVAL_MS = 2_000

export class AirgapFolder {
  readonly #client: ContainerdClient
  readonly #images: Images
  readonly #options: AirgapOptions
  readonly #closed = new AbortController()
  readonly #firstScan: Promise<void>
  /**
   * The imported archives by file name. Each entry contains the names of the archive's images, and
   * the file's size and modification time.
   */
  #known = new Map<string, ImportedArchive>()
  /**
   * The size and modification time of each archive at the previous scan of the folder. An archive
   * that has changed since then might still be incomplete, so its import waits for a later scan.
   */
  #seen = new Map<string, string>()

  constructor(client: ContainerdClient, images: Images, options: AirgapOptions) {
    this.#client = client
    this.#images = images
    this.#options = options
    this.#firstScan = this.#run()
  }

  /**
   * Resolves once every image archive that was in the airgap folder at daemon startup has been
   * imported or rejected as invalid.
   */
  imported(signal: AbortSignal): Promise<void> {
    return unlessAborted(this.#firstScan, signal)
  }

  close(): void {
    this.#closed.abort()
  }

  async #run(): Promise<void> {
    this.#known = await this.#readKnown().catch((error: unknown) => {
      this.#options.log.warn(
        { error },
        'could not read the record of imported archives, importing them again',
      )
      return new Map()
    })
    await this.#scan(true)
    void this.#scanLoop()
  }

  async #scanLoop(): Promise<void> {
    const { signal } = this.#closed
    while (!signal.aborted) {
      await delay(SCAN_INTERVAL_MS, undefined, { signal }).catch(() => undefined)
      if (!signal.aborted) await this.#scan(false)
    }
  }

  /**
   * Scans the folder for new archives. The first scan imports all files immediately. Later scans
   * import a file only if it is unchanged since the previous scan, because otherwise it may still
   * be incomplete.
   */
  async #scan(isFirst: boolean): Promise<void> {
    const stamps = await this.#listStamps()
    for (const [name, stamp] of stamps) {
      const isStill = isFirst || this.#seen.get(name) === stamp
      if (isStill && !(await this.#isKnown(name, stamp, isFirst))) await this.#import(name, stamp)
    }
    this.#seen = stamps
  }

  async #listStamps(): Promise<Map<string, string>> {
    const { folder } = this.#options
    const stamps = new Map<string, string>()
    const names = await readdir(folder).catch(() => [])
    for (const name of names.sort()) {
      if (!ARCHIVE_EXTENSION.test(name)) continue
      const found = await stat(join(folder, name)).catch(() => undefined)
      if (found?.isFile() === true) stamps.set(name, `${found.size} ${found.mtimeMs}`)
    }
    return stamps
  }

  /**
   * Whether an archive was already imported and has not changed since. The first scan after startup
   * also checks that the archive's images still exist in containerd, because containerd's data
   * might have been replaced.
   */
  async #isKnown(name: string, stamp: string, isFirst: boolean): Promise<boolean> {
    const known = this.#known.get(name)
    if (known?.stamp !== stamp) return false
    if (!isFirst) return true
    for (const image of known.images) {
      const found = await this.#client.images.get({ name: image }, inNamespace()).then(
        ({ image: record }) => record?.labels.has(AIRGAP_LABEL) === true,
        () => false,
      )
      if (!found) return false
    }
    return true
  }

  async #import(name: string, stamp: string): Promise<void> {
    const { folder, stateDirectory, host, log } = this.#options
    const { signal } = this.#closed
    try {
      const leaseId = await this.#images.openLease(leaseKey(name))
      const images = await importArchive(this.#images, join(folder, name), {
        leaseId,
        signal,
        host,
        directory: stateDirectory,
        labels: new Map([[AIRGAP_LABEL, name]]),
      })
      await this.#images.closeLease(leaseId)
      this.#known.set(name, { stamp, images })
      log.info({ archive: name, images }, 'images imported')
    } catch (error) {
      if (signal.aborted) return
      // Record a failed import too, so that it is not retried until the archive changes.
      this.#known.set(name, { stamp, images: [] })
      log.error({ archive: name, error }, 'archive could not be imported')
      return
    }
    await this.#writeKnown()
  }

  async #readKnown(): Promise<Map<string, ImportedArchive>> {
    const text = await readFile(this.#file, 'utf8').catch(() => '{}')
    const files = objectAt(parseJsonObject(text, this.#file), 'files')
    return new Map(
      Object.keys(files).map((name) => {
        const file = objectAt(files, name)
        return [name, { stamp: textAt(file, 'stamp'), images: textsAt(file, 'images') }]
      }),
    )
  }

  async #writeKnown(): Promise<void> {
    const imported = [...this.#known].filter(([, known]) => known.images.length > 0)
    await writeFile(`${this.#file}.new`, JSON.stringify({ files: Object.fromEntries(imported) }))
    await rename(`${this.#file}.new`, this.#file)
  }

  get #file(): string {
    return join(this.#options.stateDirectory, 'airgap.json')
  }
}
