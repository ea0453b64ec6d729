/** Reads and checks what a service follows: its label (`follow-label.ts`) and its image. */
import { findDuration } from '../../../lib/amount.ts'
import { DAY_MS, MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import { FOLLOW_LABEL, parseFollowParts, SAME_TAG } from '../../../lib/docker/follow-label.ts'
import { findReference, parseReference } from '../../../lib/docker/image-reference.ts'
import { refusal, SwarmError, withErrorContext } from '../../../lib/errors.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { isJob } from '../mode.ts'
import { findRange, isVersion, type VersionRange } from './tag-versions.ts'

export type TagSettings = {
  /** The image's name as the user wrote it, without its tag and its digest. */
  readonly name: string
  readonly registry: string
  /** The full name, such as `docker.io/library/nginx`. */
  readonly repository: string
  readonly tag: string
  /** Empty if the image is not pinned. */
  readonly digest: string
  /** Undefined if the service follows its own tag. */
  readonly range: VersionRange | undefined
  readonly intervalMs: number
  /** Whether a failed deployment is rolled back, even if the service's own updates pause. */
  readonly rollsBack: boolean
}

const INTERVAL_MS = MINUTE_MS
const INTERVAL_MIN_MS = 5 * SECOND_MS
const INTERVAL_MAX_MS = 7 * DAY_MS
const LABEL_LENGTH_MAX = 200

/** The leader reads the settings of each followed service every second. */
const cache = new WeakMap<ServiceSpec, TagSettings | undefined>()

/** Returns undefined if the spec has no valid label. */
export function findTagSettings(spec: ServiceSpec | undefined): TagSettings | undefined {
  const text = spec?.annotations?.labels.get(FOLLOW_LABEL)
  if (spec === undefined || text === undefined) return undefined
  try {
    if (!cache.has(spec)) cache.set(spec, parseSettings(text, spec))
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    cache.set(spec, undefined)
  }
  return cache.get(spec)
}

/** Throws SwarmError if the spec has the label and the service cannot follow what it says. */
export function checkTagSettings(spec: ServiceSpec): void {
  const text = spec.annotations?.labels.get(FOLLOW_LABEL)
  if (text === undefined) return
  withErrorContext(`label ${FOLLOW_LABEL}`, () => parseSettings(text, spec))
}

/** Returns whether the image has the followed tag, or is a version of the followed repository. */
export function isOfSource(settings: TagSettings, image: string): boolean {
  const { registry, repository, tag = '' } = findReference(image) ?? {}
  if (`${registry}/${repository}` !== settings.repository) return false
  return settings.range === undefined ? tag === settings.tag : isVersion(tag)
}

/** Returns a text such as `nginx:1.27` or `nginx ^1.27`. */
export function formatSource({ name, tag, range }: TagSettings): string {
  return range === undefined ? `${name}:${tag}` : `${name} ${range.raw}`
}

function parseSettings(text: string, spec: ServiceSpec): TagSettings {
  if (text.length > LABEL_LENGTH_MAX)
    throw refusal(`it is longer than ${LABEL_LENGTH_MAX} characters: use a shorter range`)
  if (isJob({ spec }))
    throw refusal('a job cannot follow a tag, because each new image would run it again')
  const { version = '', interval, rollback = 'true', others } = parseFollowParts(text)
  const [other] = others
  if (other !== undefined)
    throw invalid('option', other, 'use interval=DURATION and rollback=false, each at most once')
  if (rollback !== 'true' && rollback !== 'false')
    throw invalid('value of rollback', rollback, 'use true or false')
  const image = spec.task?.container?.image ?? ''
  const { registry, repository, tag, digest = '' } = parseReference(image)
  if (tag === undefined) throw refusal(`image ${image} has no tag to follow: add one to its name`)
  const [tagged = ''] = image.split('@')
  return {
    name: tagged.endsWith(`:${tag}`) ? tagged.slice(0, -tag.length - 1) : tagged,
    registry,
    repository: `${registry}/${repository}`,
    tag,
    digest,
    range: version === SAME_TAG ? undefined : parseRange(version, tag),
    intervalMs: interval === undefined ? INTERVAL_MS : parseInterval(interval),
    rollsBack: rollback === 'true',
  }
}

function parseRange(text: string, tag: string): VersionRange {
  const range = findRange(text)
  if (range === undefined)
    throw invalid(
      'range',
      text,
      `use "${SAME_TAG}" to follow the image's own tag, or a range of versions such as ^1.2 or 1.x`,
    )
  if (!isVersion(tag))
    throw refusal(
      `a range begins at the image's version, and the tag "${tag}" is none: name a tag such as 1.2.0 or 1.2.0-alpine`,
    )
  return range
}

function parseInterval(text: string): number {
  const ms = Math.round((findDuration(text) ?? 0) / 1e6)
  if (ms < INTERVAL_MIN_MS || ms > INTERVAL_MAX_MS)
    throw invalid('interval', text, 'use a duration from 5s to 7d')
  return ms
}

function invalid(what: string, text: string, advice: string): SwarmError {
  return refusal(`invalid ${what} ${JSON.stringify(text)}: ${advice}`)
}
