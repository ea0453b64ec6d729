/** Lists, stores and removes the swarm's logins to registries (docs/registries.md). */
import { parseRegistry } from '../../../lib/docker/image-reference.ts'
import { logIn } from '../../logins/log-in.ts'
import { type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { loginsToJson } from '../../shape/login.ts'

export const loginRoutes: readonly Route[] = [
  serve('GET /registries', async (api, ask) => loginsToJson(await readView(api, ask))),
  serve('POST /registries/:name', ({ backend }, { caller }, { name, stack = '', body }) =>
    logIn(backend, caller, { registry: parseRegistry(name), stack }, body),
  ),
  serve('DELETE /registries/:name', ({ backend }, _ask, { name, stack = '' }) => {
    const remove = { registry: parseRegistry(name), stack }
    return backend.write({ kind: 'loginChange', loginChange: { body: { kind: 'remove', remove } } })
  }),
]
