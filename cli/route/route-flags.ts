/** Turns `--route`, `--route-add` and `--route-rm` into the labels of a service. */

import { isRememberedLabel, isRouteLabel, newRouteLabels } from '../../lib/docker/route-labels.ts'
import { type Json, labelsAt, setAt } from '../../lib/json/json.ts'
import { getRouteName } from '../../rules/routes/parse-route.ts'
import type { Flags } from '../command.ts'
import { readListEdit, type Verb } from '../service/list-edit.ts'
import { usageError } from '../usage-error.ts'

/** An added route replaces the one with the same name. The daemon checks the options. */
export function applyRoutes(spec: Json, flags: Flags, verb: Verb): Json {
  const { add, remove } = readListEdit(flags, verb, 'route')
  if (add.length + remove.length === 0) return spec
  const labels = [...labelsAt(spec, 'Labels')]
  const names = labels.map(([key, text]) => (isRouteLabel(key) ? getRouteName(text) : undefined))
  const missing = remove.find((text) => !names.includes(getRouteName(text)))
  if (missing !== undefined)
    throw usageError(`the service has no route ${missing}: "tsswarm route ls" lists the routes`)
  const gone = new Set<string | undefined>([...add, ...remove].map(getRouteName))
  const remembered = labels.findIndex(([key], at) => isRememberedLabel(key) && gone.has(names[at]))
  if (remembered >= 0)
    throw usageError(
      `the service's stack remembers the route ${names[remembered]}, and would bring it back: use --route or --route-rm of "tsswarm stack deploy" or "tsswarm stack follow"`,
    )
  const kept = new Map(labels.filter((_, at) => !gone.has(names[at])))
  const added = newRouteLabels(add, (key) => kept.has(key))
  return setAt(spec, ['Labels'], { ...Object.fromEntries(kept), ...added })
}
