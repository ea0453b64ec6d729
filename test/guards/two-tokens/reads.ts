/** Derives the reads of the test with two tokens from the API's routes, so that it covers a new one. */
import { ROUTES } from '../../../api/routes/all-routes.ts'
import { WALL_MS } from '../../backend.ts'
import type { Command } from './commands.ts'
import type { Actor } from './owners.ts'

/** Returns each declared read, with the names of this stack. */
export function listReads(actor: Actor, stack: string): readonly Command[] {
  const keys = {
    services: '_web',
    secrets: '_key',
    configs: '_key',
    networks: '_net',
    volumes: '_data',
    stacks: '',
  }
  return ROUTES.filter(({ method }) => method === 'GET').flatMap(({ path }) => {
    const key = Object.entries(keys).find(([kind]) => path.includes(`/${kind}/:`))?.[1]
    if (/\*|openapi|^\/ui/.test(path) || (key === undefined && path.includes(':'))) return []
    const query = path === '/events' ? `?since=1&until=${WALL_MS / 1_000}` : ''
    return { actor, line: `GET ${path.replace(/:\w+/, `${stack}${key}`)}${query}` }
  })
}
