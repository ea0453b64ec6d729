/** Keeps the routes that a stack has from Traefik's labels, because a tool has no `--traefik`. */
import { TRAEFIK_LABEL } from '../../lib/docker/route-labels.ts'
import { type Json, textAt } from '../../lib/json/json.ts'
import { isForTraefik, markForRoutes } from '../stack/traefik-flag.ts'

/** Marks the specs as `stack deploy --traefik` does, if the stack's labels are translated now. */
export function withKeptTraefik(
  specs: readonly Json[],
  current: readonly Json[],
  warn: (text: string) => void,
): readonly Json[] {
  const isMarked = (spec: Json): boolean => textAt(spec, 'Labels', TRAEFIK_LABEL) === 'true'
  if (!current.some(isMarked)) return specs
  const leftToTraefik = current.filter((spec) => isForTraefik(spec, 'Labels') && !isMarked(spec))
  return specs.map((spec) =>
    leftToTraefik.some((each) => isNamed(each, textAt(spec, 'Name')))
      ? spec
      : markForRoutes(spec, { services: specs, current }, warn),
  )
}

function isNamed(spec: Json, name: string): boolean {
  return textAt(spec, 'Name') === name
}
