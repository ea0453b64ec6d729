/** The names on which the keeper, which starts HAProxy, and the daemon, which configures it, agree. */

export const CONFIG_FILE = 'haproxy.cfg'
export const MASTER_SOCKET = 'master.sock'
/** The environment variables in which HAProxy gets the sockets to listen on. */
export const LISTENERS = { http: 'ROUTER_HTTP', https: 'ROUTER_HTTPS' } as const
export const WORKER_SOCKET = 'worker.sock'
/** The daemon takes the API's clients on this socket, which is in the workers' root directory. */
export const API_CLIENTS_SOCKET = 'api.sock'
