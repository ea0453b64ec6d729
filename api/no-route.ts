/**
 * Error messages for operations of the Docker Engine API that tsswarm does not support. The
 * messages suggest alternatives. `docs/docker-api.md` lists these operations.
 */
import { SwarmError } from '../lib/errors.ts'

/**
 * Pairs of a path pattern and an error message, for operations that tsswarm does not support. The
 * patterns are matched against the request path without the API version. The first match wins.
 */
const MESSAGES: readonly (readonly [RegExp, string])[] = [
  [
    /^containers\/[^/]+\/checkpoints/,
    'container checkpoints are not supported: a service replaces a missing container with a new one',
  ],
  [/^containers\//, 'this operation on containers is not supported yet: see docs/docker-api.md'],
  [
    /^(?:session|grpc)(?:\/|$)/,
    'only buildx can use this path: it sends the header "Upgrade: h2c"',
  ],
  [
    /^plugins(?:\/|$)/,
    'plugins are not supported: see the drivers of networks, volumes and logs that "docker info" lists',
  ],
  [
    /^volumes\//,
    'there are no cluster volumes (CSI): a volume belongs to its node, use constraints to keep a service there',
  ],
  [/^(?:auth|exec|system)(?:\/|$)/, 'this operation is not supported: see docs/docker-api.md'],
]

/**
 * Returns the error for a request that has no route: `unimplemented` for a Docker Engine API
 * operation, and `not-found` for any other path.
 */
export function newNoRouteError(url: string): SwarmError {
  const path = (url.split('?')[0] ?? '').replace(/^\/(?:v\d+\.\d+\/)?/, '')
  const sentence = MESSAGES.find(([pattern]) => pattern.test(path))?.[1]
  return sentence === undefined
    ? new SwarmError('not-found', 'page not found', { facts: { isUnknown: true } })
    : new SwarmError('unimplemented', sentence)
}
