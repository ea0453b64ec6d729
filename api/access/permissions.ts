/**
 * Lists the permission that each route of the Docker Engine API needs. tsswarm's own routes declare
 * their permission in the field `permission` instead. A route without a permission is only for
 * administrators.
 */
import type { Route, RoutePermission } from '../route.ts'

const ROUTES_BY_PERMISSION: readonly (readonly [RoutePermission, ...string[]])[] = [
  ['authenticated', 'GET /_ping', 'HEAD /_ping', 'GET /version', 'GET /info', 'GET /events'],
  ['admin', 'POST /swarm/init', 'POST /swarm/join', 'POST /swarm/leave'],
  ['admin', 'GET /swarm/unlockkey', 'POST /swarm/unlock'],
  ['cluster:read', 'GET /swarm'],
  ['cluster:update', 'POST /swarm/update'],
  ['node:read', 'GET /nodes', 'GET /nodes/:id'],
  ['node:update', 'POST /nodes/:id/update'],
  ['node:delete', 'DELETE /nodes/:id'],
  ['service:read', 'GET /services', 'GET /services/:id', 'GET /tasks', 'GET /tasks/:id'],
  ['service:create', 'POST /services/create'],
  ['service:update', 'POST /services/:id/update'],
  ['service:delete', 'DELETE /services/:id'],
  ['service:logs', 'GET /services/:id/logs', 'GET /tasks/:id/logs'],
  ['secret:read', 'GET /secrets', 'GET /secrets/:id'],
  ['secret:create', 'POST /secrets/create'],
  ['secret:update', 'POST /secrets/:id/update'],
  ['secret:delete', 'DELETE /secrets/:id'],
  ['config:read', 'GET /configs', 'GET /configs/:id'],
  ['config:create', 'POST /configs/create'],
  ['config:update', 'POST /configs/:id/update'],
  ['config:delete', 'DELETE /configs/:id'],
  ['network:read', 'GET /networks', 'GET /networks/:id'],
  ['network:create', 'POST /networks/create'],
  ['network:delete', 'DELETE /networks/:id', 'POST /networks/prune'],
  ['volume:read', 'GET /volumes', 'GET /volumes/:name'],
  ['volume:create', 'POST /volumes/create'],
  ['volume:delete', 'DELETE /volumes/:name', 'POST /volumes/prune'],
  ['image:read', 'GET /images/json', 'GET /images/*', 'GET /system/df'],
  ['image:create', 'POST /images/create', 'GET /images/get'],
  ['image:update', 'POST /images/load', 'POST /images/*', 'POST /commit'],
  ['image:delete', 'DELETE /images/*', 'POST /images/prune', 'POST /build/prune'],
  ['registry:read', 'GET /distribution/*', 'POST /auth', 'GET /images/search'],
  ['container:read', 'GET /containers/json', 'GET /containers/:id/json'],
  ['container:read', 'GET /containers/:id/stats', 'GET /containers/:id/top'],
  ['container:read', 'POST /containers/:id/wait'],
  ['container:logs', 'GET /containers/:id/logs'],
  ['container:create', 'POST /containers/create', 'POST /build'],
  ['container:create', 'POST /grpc', 'POST /session'],
  // These routes change which networks and resources a container can use. That is as powerful as
  // creating a container, so they require `container:create` rather than `container:update`.
  ['container:create', 'POST /networks/:id/connect', 'POST /containers/:id/update'],
  ['container:update', 'POST /containers/:id/start', 'POST /containers/:id/restart'],
  ['container:update', 'POST /containers/:id/stop', 'POST /containers/:id/kill'],
  ['container:update', 'POST /containers/:id/pause', 'POST /containers/:id/unpause'],
  ['container:update', 'POST /containers/:id/rename', 'POST /networks/:id/disconnect'],
  ['container:delete', 'DELETE /containers/:id', 'POST /containers/prune'],
  ['container:delete', 'DELETE /containers/:id/:alias'],
  ['container:exec', 'POST /containers/:id/exec', 'POST /exec/:id/start'],
  ['container:exec', 'POST /exec/:id/resize', 'GET /exec/:id/json'],
  ['container:exec', 'POST /containers/:id/attach', 'POST /containers/:id/resize'],
  ['container:exec', 'GET /containers/:id/attach/ws'],
  // Access to a container's files needs the permission `container:exec`, because it is as powerful
  // as a shell in the container.
  ['container:exec', 'GET /containers/:id/archive', 'HEAD /containers/:id/archive'],
  ['container:exec', 'PUT /containers/:id/archive', 'GET /containers/:id/export'],
  ['container:exec', 'GET /containers/:id/changes'],
]

const PERMISSIONS: ReadonlyMap<string, RoutePermission> = new Map(
  ROUTES_BY_PERMISSION.flatMap(([permission, ...routes]) =>
    routes.map((route) => [route, permission] as const),
  ),
)

/**
 * The fields that determine who may call a route. Both regular and connection-upgrading routes have
 * them.
 */
export type Guarded = Pick<Route, 'method' | 'path' | 'permission' | 'operation'>

/** Returns the permission that was declared for the route, or undefined if there is none. */
export function findPermission({ method, path, permission }: Guarded): RoutePermission | undefined {
  return permission ?? PERMISSIONS.get(`${method} ${path}`)
}
