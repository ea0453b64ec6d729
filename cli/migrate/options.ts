/** Reads the flags of `tsswarm migrate`, and refuses those that would have no effect. */
import { MILLISECOND_NS } from '../../lib/clock.ts'
import type { Flags } from '../command.ts'
import { parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'

export const READER_IMAGE = 'busybox:1.37'
export const TIMEOUT = '10m'

const FORWARD_FLAGS = [
  ...['plan', 'map-node', 'skip-volume', 'replace-volume'],
  ...['traefik', 'with-registry-auth', 'reader-image'],
]

export type Options = {
  /** The names of tsswarm's nodes, by the names of the Docker nodes whose place they take. */
  readonly nodeNames: ReadonlyMap<string, string>
  readonly skipped: readonly string[]
  readonly replaced: readonly string[]
  readonly hasTraefik: boolean
  readonly hasRegistryAuth: boolean
  readonly readerImage: string
  readonly timeoutMs: number
}

export function readOptions(flags: Flags): Options {
  if (flags.list('from').length === 0)
    throw usageError("name the socket of a Docker manager, such as '--from ssh://root@HOST'")
  const unused = FORWARD_FLAGS.find((name) => flags.has('back') && flags.isGiven(name))
  if (unused !== undefined) throw usageError(`--back and --${unused} cannot be used together`)
  if (flags.has('force') && !flags.has('back')) throw usageError('--force needs --back')
  const [skipped, replaced] = [flags.list('skip-volume'), flags.list('replace-volume')]
  const both = skipped.find((name) => replaced.includes(name))
  if (both !== undefined) throw usageError(`volume ${both} cannot be both skipped and replaced`)
  return {
    nodeNames: new Map(flags.list('map-node').map(parsePair)),
    skipped,
    replaced,
    hasTraefik: flags.has('traefik'),
    hasRegistryAuth: flags.has('with-registry-auth'),
    readerImage: flags.text('reader-image') ?? READER_IMAGE,
    timeoutMs: parseDuration(flags.text('timeout') ?? TIMEOUT, 'timeout') / MILLISECOND_NS,
  }
}

function parsePair(text: string): readonly [string, string] {
  const [, old, next] = /^([^=]+)=([^=]+)$/.exec(text) ?? []
  if (old !== undefined && next !== undefined) return [old, next]
  throw usageError(`invalid argument "${text}" for "--map-node": use OLD=NEW with two host names`)
}
