/** Turns `--route`, `--route-add` and `--route-rm` into the labels of a service. */

import { isRouteLabel, newRouteLabels } from '../../lib/docker/route-labels.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type Json, labelsAt, setAt } from '../../lib/json/json.ts'
import { parseRouteFields, parseTarget } from '../../rules/routes/parse-route.ts'
import type { Flags } from '../command.ts'
import { readListEdit, type Verb } from '../service/list-edit.ts'
import { usageError } from '../usage-error.ts'

/** An added route replaces those with the same host and path. The daemon checks the options. */
export function applyRoutes(spec: Json, flags: Flags, verb: Verb): Json {
  const { add, remove } = readListEdit(flags, verb, 'route')
  if (add.length + remove.length === 0) return spec
  const labels = [...labelsAt(spec, 'Labels')]
  const places = labels.map(([key, text]) => (isRouteLabel(key) ? getPlace(text) : undefined))
  const missing = remove.find((text) => !places.includes(getPlace(text)))
  if (missing !== undefined)
    throw usageError(`the service has no route ${missing}: "tsswarm route ls" lists the routes`)
  const gone = new Set<string | undefined>([...add, ...remove].map(getPlace))
  const kept = new Map(labels.filter((_, at) => !gone.has(places[at])))
  const added = newRouteLabels(add, (key) => kept.has(key))
  return setAt(spec, ['Labels'], { ...Object.fromEntries(kept), ...added })
}

/** Returns the host and path of a route, or of a name in `route ls`. A bad route stands for itself. */
function getPlace(text: string): string {
  try {
    const { host, path } = parseTarget((parseRouteFields(text)[0] ?? '').replace(/[*$]$/, ''))
    return `${host}${path}`
  } catch (error) {
    if (error instanceof SwarmError) return text
    throw error
  }
}
