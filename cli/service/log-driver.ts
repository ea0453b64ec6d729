/**
 * Applies `--log-driver` and `--log-opt` for services and for the swarm. If a new driver is given,
 * all old options are removed. Otherwise the given options are added to the existing ones.
 */

import { compact, type Json, labelsAt, setAt, textAt } from '../../lib/json/json.ts'
import type { Flags } from '../command.ts'
import { parseLabels } from './label.ts'

/**
 * Returns the spec with the log driver and log options from the flags. `section` is the part of the
 * spec that holds them. If an option is invalid, throws a usage error that names it.
 */
export function applyLogDriver(
  spec: Json,
  flags: Flags,
  section: 'TaskTemplate' | 'TaskDefaults',
): Json {
  const path = [section, 'LogDriver']
  const name = flags.text('log-driver')
  const texts = flags.list('log-opt')
  if (name === undefined && texts.length === 0) return spec
  const before = name === undefined ? labelsAt(spec, ...path, 'Options') : []
  const options = { ...Object.fromEntries(before), ...parseLabels(texts, 'log-opt') }
  const hasOptions = Object.keys(options).length > 0
  const driver = compact({
    Name: (name ?? textAt(spec, ...path, 'Name')) || undefined,
    Options: hasOptions ? options : undefined,
  })
  return setAt(spec, path, Object.keys(driver).length > 0 ? driver : undefined)
}
