/**
 * Applies `--health-*` and `--no-healthcheck` with Docker's semantics. The check command runs in
 * the image's shell. An empty command restores the image's health check. `--no-healthcheck`
 * disables the image's health check and cannot be combined with the other flags.
 */

import { type Json, objectAt, setAt, textsAt } from '../../lib/json/json.ts'
import type { Flags } from '../command.ts'
import { parseCount, parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'

const PATH = ['TaskTemplate', 'ContainerSpec', 'Healthcheck']

const SETTINGS = [
  ['health-interval', 'Interval', parseDuration],
  ['health-timeout', 'Timeout', parseDuration],
  ['health-retries', 'Retries', parseCount],
  ['health-start-period', 'StartPeriod', parseDuration],
  ['health-start-interval', 'StartInterval', parseDuration],
] as const

/**
 * Returns a copy of a JSON object with the health check flags applied. `path` locates the health
 * check within the object. The default path fits a service spec.
 */
export function applyHealthcheck(before: Json, flags: Flags, path: readonly string[] = PATH): Json {
  const given = ['health-cmd', ...SETTINGS.map(([flag]) => flag)].filter((name) =>
    flags.isGiven(name),
  )
  if (flags.choice('no-healthcheck') === true) {
    if (given.length > 0) throw usageError('--no-healthcheck conflicts with --health-* options')
    return setAt(before, path, { Test: ['NONE'] })
  }
  if (given.length === 0) return before
  let check: Json = { ...objectAt(before, ...path) }
  if (textsAt(check, 'Test')[0] === 'NONE') check = setAt(check, ['Test'], undefined)
  for (const [flag, name, parse] of SETTINGS) {
    const text = flags.text(flag)
    if (text !== undefined) check = setAt(check, [name], parse(text, flag))
  }
  const command = flags.text('health-cmd')
  if (command === '') check = setAt(check, ['Test'], undefined)
  else if (command !== undefined) check = setAt(check, ['Test'], ['CMD-SHELL', command])
  return setAt(before, path, check)
}
