/**
 * Runs the proxies that `bench/route.ts` compares the router with, configured as a user would do it
 * for one site. If Traefik is not on PATH, micromamba installs it from conda-forge into `.cache`.
 */
import { type ChildProcess, spawnSync } from 'node:child_process'
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { getPriority } from 'node:os'
import { join } from 'node:path'
import { waitFor } from '../../deploy/quickstart/cluster.ts'
import { SANDBOX } from '../../engine/network/ingress.ts'
import { namespaceName } from '../../engine/network/names.ts'
import { CERTIFICATE_LIST, FALLBACK_FILE } from '../../engine/router/certificates.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Cluster, placesOf } from '../../test/e2e/cluster.ts'
import { inNamespace, outputIn } from '../../test/e2e/namespaces.ts'
import { ROOT } from '../../test/tools.ts'

export const HOST = 'site.test'
const HAPROXY_PORT = 8_443
export const TRAEFIK_PORT: number = 9_443
export const RIVALS: readonly { readonly name: string; readonly port: number }[] = [
  { name: 'HAProxy', port: HAPROXY_PORT },
  { name: 'Traefik', port: TRAEFIK_PORT },
]

const TRAEFIK_VERSION = '3.7.1'
const START_MS = 60_000

/** Starts the proxies beside the router, in front of the tasks of the service `site`. */
export async function startRivals(cluster: Cluster): Promise<readonly ChildProcess[]> {
  const host = cluster.host(1)
  const { hash, routerDirectory } = openHostPaths(host.stateDirectory)
  const sandbox = namespaceName(hash, SANDBOX)
  const tasks = await listAddresses(cluster, 'site')
  const haproxy = formatHaproxy(join(routerDirectory, FALLBACK_FILE), tasks)
  const forward = `tcp dport { ${RIVALS.map(({ port }) => port)} } dnat to ${getAddress(sandbox, 'eth1')}`
  const table = `table ip rivals { chain in { type nat hook prerouting priority -90; ${forward}; }; }`
  outputIn(host.netns, 'nft', table)
  // Like the router, each rival has the normal priority, and its own share of the CPU as a session.
  const normal = ['setsid', 'nice', '-n', String(-getPriority())]
  const rivals = [
    inNamespace(
      sandbox,
      ...normal,
      getTraefik(),
      `--entrypoints.web.address=:${TRAEFIK_PORT}`,
      `--providers.file.filename=${await configureTraefik(cluster, 'site')}`,
      '--global.checknewversion=false',
    ),
    inNamespace(sandbox, ...normal, 'haproxy', '-f', write(cluster, 'haproxy.cfg', haproxy)),
  ]
  for (const { name, port } of RIVALS) {
    const url = `https://${host.address}:${port}/`
    const args = ['--fail', '--insecure', '--noproxy', '*', '--header', `host: ${HOST}`, url]
    await waitFor(name, START_MS, async () => spawnSync('curl', args).status === 0 || undefined)
  }
  return rivals
}

function formatHaproxy(pem: string, tasks: readonly string[]): string {
  return `global
  maxconn 4000
defaults
  mode http
  timeout connect 5s
  timeout client 50s
  timeout server 50s
frontend web
  bind :${HAPROXY_PORT} ssl crt ${pem} alpn h2,http/1.1
  option forwardfor
  http-request set-header x-forwarded-proto https
  use_backend site if { req.hdr(host) -i ${HOST} }
backend site
  balance roundrobin
${tasks.map((address, at) => `  server task${at} ${address}:80\n`).join('')}`
}

/**
 * Gives Traefik the hosts and certificates that the router has now, and sends them all to the tasks
 * of `service`. Returns the path of the file, which Traefik watches.
 */
export async function configureTraefik(cluster: Cluster, service: string): Promise<string> {
  const { routerDirectory } = openHostPaths(cluster.host(1).stateDirectory)
  const lines = readFileSync(join(routerDirectory, CERTIFICATE_LIST), 'utf8').trim().split('\n')
  const entries = lines.map((line) => line.split(' '))
  const certificates = entries
    .map(([name = '']) => join(routerDirectory, name))
    .map((pem) => ({ certFile: pem, keyFile: pem }))
  const routers = entries
    .flatMap(([, ...hosts]) => hosts)
    .map((host, at) => [`route-${at}`, { rule: `Host(\`${host}\`)`, service, tls: {} }])
  const tasks = await listAddresses(cluster, service)
  const servers = tasks.map((address) => ({ url: `http://${address}` }))
  const http = {
    routers: Object.fromEntries(routers),
    services: { [service]: { loadBalancer: { servers } } },
  }
  const stores = { default: { defaultCertificate: certificates[0] } }
  return write(cluster, 'traefik.yml', JSON.stringify({ http, tls: { certificates, stores } }))
}

/** Replaces the file in one step, so that no proxy reads half of it. Returns its path. */
function write(cluster: Cluster, name: string, text: string): string {
  const path = join(cluster.state.place.folder, name)
  writeFileSync(`${path}.new`, text)
  renameSync(`${path}.new`, path)
  return path
}

async function listAddresses(cluster: Cluster, service: string): Promise<readonly string[]> {
  const places = await placesOf(cluster, cluster.host(1), service)
  return places.map(({ namespace }) => getAddress(namespace, 'eth0'))
}

function getAddress(namespace: string, link: string): string {
  return (
    /[\d.]+(?=\/)/.exec(outputIn(namespace, 'ip', '-4', '-brief', 'address', 'show', link))?.[0] ??
    ''
  )
}

function getTraefik(): string {
  if (spawnSync('traefik', ['version']).status === 0) return 'traefik'
  const home = join(ROOT, '.cache', `traefik-${TRAEFIK_VERSION}`)
  const program = join(home, 'bin', 'traefik')
  const args = [
    'create',
    '-q',
    '-y',
    '-p',
    home,
    '-c',
    'conda-forge',
    `traefik==${TRAEFIK_VERSION}`,
  ]
  if (!existsSync(program) && spawnSync('micromamba', args, { stdio: 'inherit' }).status !== 0)
    throw new Error('the benchmark needs Traefik: put traefik on PATH, or install micromamba')
  return program
}
