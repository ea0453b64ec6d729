/** `stack deploy --traefik` asks the managers to translate the services' Traefik labels. */

import { TRAEFIK_LABEL } from '../../lib/docker/route-labels.ts'
import { isCode } from '../../lib/errors.ts'
import { type Json, labelsAt, setAt, textAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { usageError } from '../usage-error.ts'
import { describeDoubt } from './traefik-doubts.ts'

const MIDDLEWARES_LABEL = /^traefik\.(?:http|tcp)\.routers\.[^.]+\.middlewares/i

export async function withTraefik(
  { client, world }: Pick<Invocation, 'client' | 'world'>,
  stack: string,
  services: readonly Json[],
): Promise<readonly Json[]> {
  for (const spec of services) {
    if (isForTraefik(spec, 'Labels')) checkContainerLabels(spec)
    else if (isForTraefik(spec, 'TaskTemplate', 'ContainerSpec', 'Labels'))
      throw usageError(
        `service ${textAt(spec, 'Name')} has its Traefik labels on its containers: move them to deploy.labels`,
      )
  }
  if (!services.some((spec) => isForTraefik(spec, 'Labels')))
    throw usageError('--traefik is given, but no service has Traefik labels')
  const current = await client.ask('GET /stacks/:name', { name: stack }).then(
    ({ Services }) => Services.map(({ Spec }) => Spec),
    (error: unknown) => (isCode(error, 'not-found') ? [] : Promise.reject(error)),
  )
  return services.map((spec) => markForRoutes(spec, { services, current }, world.warn))
}

/**
 * Gives the service the label that has its Traefik labels translated, unless it may have been
 * private. A service whose labels are translated in `current` is public already.
 */
export function markForRoutes(
  spec: Json,
  { services, current }: Readonly<Record<'services' | 'current', readonly Json[]>>,
  warn: (text: string) => void,
): Json {
  if (!isForTraefik(spec, 'Labels') || labelsAt(spec, 'Labels').has(TRAEFIK_LABEL)) return spec
  const before = current.find((each) => textAt(each, 'Name') === textAt(spec, 'Name'))
  const isPublic =
    textAt(before, 'Labels', TRAEFIK_LABEL) === 'true' && isForTraefik(before, 'Labels')
  const doubt = isPublic ? undefined : describeDoubt(spec, [...services, ...current])
  if (doubt === undefined) return setAt(spec, ['Labels', TRAEFIK_LABEL], 'true')
  warn(`warning: ${doubt}`)
  return spec
}

/** Routes ignore the labels of containers, so the site would lack these middlewares. */
function checkContainerLabels(spec: Json): void {
  const own = new Map(labelsAt(spec, 'Labels'))
  for (const [key, value] of labelsAt(spec, 'TaskTemplate', 'ContainerSpec', 'Labels'))
    if (MIDDLEWARES_LABEL.test(key) && value !== '' && own.get(key) !== value)
      throw usageError(
        `service ${textAt(spec, 'Name')} has the label ${key} on its containers, where it protects nothing: move it to deploy.labels`,
      )
}

/** Returns whether the labels at the path ask Traefik to serve the service. */
export function isForTraefik(spec: Json, ...path: readonly string[]): boolean {
  const labels = [...labelsAt(spec, ...path)].filter(([key]) => /^traefik\./i.test(key))
  const isOff = ([key, value]: readonly [string, string]): boolean =>
    key.toLowerCase() === 'traefik.enable' && /^(?:false|f|0)$/i.test(value)
  return labels.length > 0 && !labels.some(isOff)
}
