/** Keeps the routes that a stack has from Traefik's labels, because a tool has no `--traefik`. */
import { TRAEFIK_LABEL } from '../../lib/docker/route-labels.ts'
import { type Json, labelsAt, setAt, textAt } from '../../lib/json/json.ts'
import { isForTraefik } from '../stack/traefik-flag.ts'

/** Marks the specs as `stack deploy --traefik` does, if the stack's labels are translated now. */
export function withKeptTraefik(specs: readonly Json[], current: readonly Json[]): readonly Json[] {
  const isMarked = (spec: Json): boolean => textAt(spec, 'Labels', TRAEFIK_LABEL) === 'true'
  if (!current.some(isMarked)) return specs
  const leftToTraefik = current.filter((spec) => isForTraefik(spec, 'Labels') && !isMarked(spec))
  return specs.map((spec) =>
    isForTraefik(spec, 'Labels') &&
    !labelsAt(spec, 'Labels').has(TRAEFIK_LABEL) &&
    !leftToTraefik.some((each) => isNamed(each, textAt(spec, 'Name')))
      ? setAt(spec, ['Labels', TRAEFIK_LABEL], 'true')
      : spec,
  )
}

function isNamed(spec: Json, name: string): boolean {
  return textAt(spec, 'Name') === name
}
