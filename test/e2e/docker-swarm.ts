/**
 * Sets up the Docker swarm that the test of `tsswarm migrate` moves: two real Engines, each behind an
 * SSH server, with five stacks and a single service. The Engines can reach no registry.
 */
import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  imageFile,
  listLibraries,
} from '../../deploy/quickstart/image.ts'
import { Engines } from '../docker/engines.ts'
import { writePostgresImage } from './postgres-image.ts'
import { type SshServer, startSshServer } from './ssh-server.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 120_000
const HAPROXY = '/usr/sbin/haproxy'
const QUICK = 'update_config: { monitor: 1s }'
const BUSYBOX = 'image: "busybox:1.37", stop_signal: SIGKILL'

export const PASSWORD = 'the-password-of-the-shop'
/** Every byte value, so that a conversion to text would damage it. */
export const KEY: Buffer = Buffer.from(Array.from({ length: 70_000 }, (_, at) => (at * 7) % 256))

const FILES: Readonly<Record<string, string>> = {
  'password.txt': PASSWORD,
  'haproxy.cfg': `defaults
  mode http
  timeout client 1m
frontend site
  bind :80
  http-request return status 200 content-type text/plain file /site/index.html
`,
  'shop.yaml': `version: "3.8"
services:
  db:
    image: postgres:17
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/password }
    secrets: [password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: { test: "pg_isready -h 127.0.0.1", interval: 1s, start_period: 2m }
    deploy: { ${QUICK} }
  setup: { ${BUSYBOX}, command: "true", deploy: { mode: replicated-job, restart_policy: { condition: none } } }
volumes: { data: {} }
secrets: { password: { file: ./password.txt } }
`,
  'api.yaml': `version: "3.8"
services:
  client:
    image: postgres:17
    command: sleep 1d
    stop_signal: SIGKILL
    networks: [shop]
    secrets: [shop_password]
    volumes: [{ type: tmpfs, target: /var/lib/postgresql/data }]
    deploy: { ${QUICK}, placement: { constraints: [node.labels.disk==ssd] } }
networks: { shop: { name: shop_default, external: true } }
secrets: { shop_password: { external: true } }
`,
  'site.yaml': `version: "3.8"
services:
  proxy:
    image: haproxy:2
    stop_signal: SIGKILL
    configs: [{ source: settings, target: /haproxy.cfg }]
    volumes: ["pages:/site"]
    ports: ["8080:80"]
    deploy: { ${QUICK}, placement: { constraints: [node.hostname==alpha] } }
volumes: { pages: {} }
configs: { settings: { file: ./haproxy.cfg } }
networks: { default: { ipam: { config: [{ subnet: 10.77.0.0/24 }] } } }
`,
  'queue.yaml': `version: "3.8"
services:
  node: { ${BUSYBOX}, command: sleep 1d, volumes: ["data:/data"], deploy: { ${QUICK}, replicas: 2 } }
volumes: { data: { name: "queue-{{.Task.Slot}}" } }
`,
  'watch.yaml': `version: "3.8"
services:
  agent: { ${BUSYBOX}, command: sleep 1d, volumes: ["state:/data"], networks: [host], deploy: { ${QUICK}, mode: global } }
volumes: { state: {} }
networks: { host: { name: host, external: true } }
`,
}

export type DockerNode = 'alpha' | 'beta'

export class DockerSwarm {
  /** The folder with the Compose files, and with an `ssh` that knows the two hosts. */
  readonly folder: string
  readonly #engines: Engines
  readonly #servers: SshServer[] = []

  constructor(folder: string, engines: Engines) {
    this.folder = folder
    this.#engines = engines
  }

  static async open(folder: string): Promise<DockerSwarm> {
    mkdirSync(folder)
    return new DockerSwarm(folder, await Engines.open())
  }

  socketOf(node: DockerNode): string {
    return node === 'alpha' ? this.#engines.socket : this.#engines.peerSocket
  }

  /** Runs the `docker` command on a node. Its arguments are `words`, and then `more` as they are. */
  async run(node: DockerNode, words: string, ...more: readonly string[]): Promise<string> {
    const argv = ['--host', `unix://${this.socketOf(node)}`, ...words.split(' '), ...more]
    return (await promisify(execFile)('docker', argv, { cwd: this.folder })).stdout.trim()
  }

  /** Returns the node and the name of each running container of the service, by name. */
  async listContainers(service: string): Promise<readonly (readonly [DockerNode, string])[]> {
    const found: (readonly [DockerNode, string])[] = []
    for (const node of ['alpha', 'beta'] as const) {
      const names = await this.run(node, `ps --format {{.Names}} --filter name=^${service}\\.`)
      found.push(...(names.match(/\S+/g) ?? []).map((name) => [node, name] as const))
    }
    return found.toSorted((a, b) => (a[1] < b[1] ? -1 : 1))
  }

  async deploy(): Promise<void> {
    for (const [name, text] of Object.entries(FILES)) writeFileSync(join(this.folder, name), text)
    writeFileSync(join(this.folder, 'key'), KEY)
    await this.#startSsh()
    await this.#loadImages()
    await this.#engines.beginSwarm()
    const deploy = (name: string): Promise<string> =>
      this.run('alpha', `stack deploy --resolve-image never -c ${name}.yaml ${name}`)
    // The database starts on the worker. Nothing in its spec keeps it there.
    await this.run('alpha', 'node update --availability pause alpha')
    await this.run('alpha', 'node update --label-add disk=ssd beta')
    await deploy('shop')
    await waitFor('the database', WAIT_MS, async () => (await this.listContainers('shop_db'))[0])
    await this.run('alpha', 'node update --availability active alpha')
    await this.run('alpha', 'secret create key key')
    await Promise.all([
      ...['api', 'site', 'queue', 'watch'].map(deploy),
      this.run(
        'alpha',
        'service create -d --no-resolve-image --name vault --secret key --stop-signal SIGKILL --update-monitor 1s --restart-condition none -e NODE={{.Node.Hostname}} busybox:1.37 sh -c',
        'echo "on $NODE"; test "$NODE" != "$BAD" && exec sleep 1d',
      ),
    ])
    await this.untilSettled()
  }

  /** Waits until each service has all of its tasks. */
  async untilSettled(): Promise<void> {
    let counts = ''
    await waitFor("Docker's services", WAIT_MS, async () => {
      counts = await this.run('alpha', 'service ls --format', '{{.Name}} {{.Replicas}}')
      const isSettled = (line: string): boolean => / (\d)\/\1$|1\/1 completed/.test(line)
      return counts.split('\n').every(isSettled) || undefined
    }).catch((error: unknown) => Promise.reject(new Error(`${error}\n${counts}`)))
  }

  async close(): Promise<void> {
    await Promise.all([this.#engines.close(), ...this.#servers.map((server) => server.stop())])
  }

  async #loadImages(): Promise<void> {
    const base = busyboxLayer()
    const programs = [HAPROXY, ...listLibraries(HAPROXY)]
    const haproxy = [
      ...programs.map((path) => imageFile(path.slice(1), readFileSync(path), 0o755)),
      imageFile('site/index.html', 'from the image'),
    ]
    const write = (file: string, ...image: Parameters<typeof buildImage>): void =>
      writeFileSync(join(this.folder, file), formatDockerArchive(buildImage(...image)))
    const Env = ['PATH=/bin']
    write('busybox.tar', { name: 'busybox:1.37', layers: [base], config: { Env } })
    const Cmd = [HAPROXY, '-db', '-n', '50', '-f', '/haproxy.cfg']
    write('haproxy.tar', { name: 'haproxy:2', layers: [base, haproxy], config: { Env, Cmd } })
    writePostgresImage(join(this.folder, 'postgres.tar'))
    await Promise.all([
      this.run('alpha', 'load -i haproxy.tar'),
      ...(['alpha', 'beta'] as const).flatMap((node) =>
        ['busybox', 'postgres'].map((name) => this.run(node, `load -i ${name}.tar`)),
      ),
    ])
  }

  async #startSsh(): Promise<void> {
    let [config, hosts] = ['', '']
    for (const node of ['alpha', 'beta'] as const) {
      const folder = join(this.folder, node)
      mkdirSync(folder)
      const server = await startSshServer(folder, [])
      this.#servers.push(server)
      symlinkSync(this.socketOf(node), join(folder, 'run', 'docker.sock'))
      config += `Host ${node}\nHostName 127.0.0.1\nPort ${server.port}\nIdentityFile ${folder}/user\n`
      hosts += `${server.hostKey}\n`
    }
    const [known, file] = [join(this.folder, 'known_hosts'), join(this.folder, 'ssh_config')]
    writeFileSync(known, hosts)
    writeFileSync(file, `UserKnownHostsFile ${known}\nIdentitiesOnly yes\n${config}`)
    const script = `#!/bin/sh\nexec /usr/bin/ssh -F ${file} "$@"\n`
    writeFileSync(join(this.folder, 'ssh'), script, { mode: 0o755 })
  }
}
