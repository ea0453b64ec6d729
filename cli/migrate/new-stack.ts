/** Deploys a stack in tsswarm, waits until it is healthy, and removes its services again. */
import { CONTAINER, IMAGE } from '../../lib/docker/spec-paths.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { compact, type Json, listAt, setAt, textAt } from '../../lib/json/json.ts'
import { newWatch } from '../service/progress.ts'
import { watchService } from '../service/wait.ts'
import { readLastLines } from '../stack/last-lines.ts'
import { authOf } from './images.ts'
import { ignoreMissing, type Run, until } from './run.ts'
import { listNewServices, type OldStack } from './stacks.ts'
import { findNamed, hasEnded, idOf, nameOf, type Target } from './swarms.ts'
import { readTarget } from './target.ts'

export async function deployNew(run: Run, stack: OldStack, specs: readonly Json[]): Promise<void> {
  const { client } = run
  const headersOf = (spec: Json): Readonly<Record<string, string>> =>
    authOf(run, textAt(spec, ...IMAGE))
  if (stack.kind === 'stack') {
    const Services = specs.map((Spec) =>
      compact({ Spec, RegistryAuth: headersOf(Spec)['X-Registry-Auth'] }),
    )
    await client.ask('POST /stacks/:name', { name: stack.name, body: { Services } })
    return
  }
  const target = await readTarget(client)
  for (const spec of specs)
    await client.post('/services/create', { body: withIds(spec, target), headers: headersOf(spec) })
}

/** Waits for the services that had tasks in Docker. Throws with the last log lines if one fails. */
export async function untilHealthy(run: Run, stack: OldStack): Promise<void> {
  const { world, client, options } = run
  const endMs = world.nowMs() + options.timeoutMs
  const watch = async (service: Json): Promise<Json> => {
    const [id, ref] = [idOf(service), nameOf(service)]
    const findObstacle = (): string | undefined =>
      world.nowMs() > endMs ? `timed out: ${ref} is not healthy in tsswarm` : undefined
    const wait = {
      id,
      ref,
      first: newWatch,
      show: () => undefined,
      signal: run.signal,
      findObstacle,
    }
    return (await watchService(world, client, wait)).name
  }
  const services = listNewServices(stack, await readTarget(client)).filter((service) =>
    stack.services.some(({ name, places }) => name === nameOf(service) && places.length > 0),
  )
  const first = await Promise.allSettled(services.map(watch))
  const hasHealthy = first.some(({ status }) => status === 'fulfilled')
  for (const [index, result] of first.entries()) {
    if (result.status === 'fulfilled') continue
    const service = services[index]
    // All services start at once, so one may have failed only because its database was not up yet.
    await (hasHealthy ? watch(service) : Promise.reject(result.reason)).catch(async (cause) => {
      const lines = await readLastLines(client, idOf(service))
      // The advice at the end of the message is about a service that is about to be removed.
      const reason =
        (cause instanceof SwarmError && cause.facts['withoutAdvice']) || messageOf(cause)
      const message = [reason, ...lines.map((line) => `  ${nameOf(service)} | ${line}`)].join('\n')
      throw new SwarmError('failed-precondition', message, { cause })
    })
  }
  run.signal.throwIfAborted()
}

/** Removes the services, and waits until their tasks have ended. All other objects stay. */
export async function removeNew(run: Run, stack: OldStack): Promise<void> {
  const { client } = run
  const target = await readTarget(client)
  const ids = listNewServices(stack, target).map(idOf)
  for (const id of ids) await client.delete(`/services/${id}`).catch(ignoreMissing)
  const down = target.nodes.filter((node) => textAt(node, 'Status', 'State') === 'down').map(idOf)
  await until(run, async () => {
    const isLeft = listAt(await client.get('/tasks'))
      .filter((task) => ids.includes(textAt(task, 'ServiceID')))
      .some((task) => !hasEnded(task) && !down.includes(textAt(task, 'NodeID')))
    return isLeft ? `tasks of ${stack.name} still run in tsswarm` : undefined
  })
}

/** Outside of a stack, a service must name its secrets and configs by their IDs. */
function withIds(given: Json, target: Target): Json {
  let spec = given
  for (const [kind, objects] of [
    ['Secret', target.secrets],
    ['Config', target.configs],
  ] as const) {
    const path = [...CONTAINER, `${kind}s`]
    const references = listAt(spec, ...path).map((each) =>
      setAt(each, [`${kind}ID`], idOf(findNamed(objects, textAt(each, `${kind}Name`)))),
    )
    spec = setAt(spec, path, references)
  }
  return spec
}
