/**
 * These tests check a route, PostgreSQL with a backup, a forwarded port, a reboot and kept logs on
 * each rented server. All commands run on the user's computer. The tests build on each other.
 */
import { get } from 'node:http'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { type Net, uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { BareHosts } from '../e2e/machine-hosts.ts'
import { POSTGRES_DATA } from '../e2e/postgres-image.ts'
import { Computer, PASSWORD } from './computer.ts'
import { type Server, useServers } from './server.ts'
import { serveShopImage } from './shop-registry.ts'

const BACKUPS = '/srv/backups --password-secret password'

export class Rental {
  readonly computer: Computer = new Computer()
  readonly boot: ReturnType<typeof useServers>
  readonly #net: Net
  readonly #registry: string
  #hosts: BareHosts | undefined

  /** Sets up the LAN and the registry for a test file. */
  constructor(net: Net) {
    this.#net = net
    this.#registry = `${uplinkAddressOf(net)}:5000`
    this.boot = useServers(net)
    beforeAll(() => serveShopImage(this.#registry, this.computer.folder))
    afterAll(async () => {
      await this.#hosts?.close()
      this.computer.close()
    })
  }

  get image(): string {
    return `${this.#registry}/shop:1`
  }

  /** The command reads the password for sudo, or a secret, from its input. */
  run(command: string): Promise<string> {
    return this.computer.run(`echo '${PASSWORD}' | ${TSSWARM} ${command}`)
  }

  /** Starts the host `a`, which has Debian and runs at full speed. Call it before any server boots. */
  async startHost(): Promise<BareHosts> {
    const hosts = new BareHosts(this.#net, ['a'])
    this.#hosts = hosts
    await hosts.start()
    const address = hosts.addressOf('a')
    const script = `${this.#trustRegistry}; echo '${this.computer.publicKey}' >>/etc/ssh/authorized; cat /etc/ssh/host-key.pub`
    this.computer.trust(address, hosts.runOn('a', script))
    return hosts
  }

  /** Creates the swarm on such a host, and returns its address. */
  async addManager(): Promise<string> {
    const address = (await this.startHost()).addressOf('a')
    await this.run(`machine add root@${address}`)
    await this.#configure()
    return address
  }

  /** Returns what `machine add` prints. */
  async add({ address, machine }: Server): Promise<string> {
    // Each login would otherwise start the user's own systemd.
    await machine.sh(`${this.#trustRegistry}; systemctl mask user@.service`)
    const output = await this.run(`machine add admin@${address}`)
    await this.#configure()
    return output
  }

  query(sql: string): Promise<string> {
    return this.run(`task exec db.1 psql -U postgres -Atc '${sql}'`)
  }

  /** Emulated servers are too slow for the usual heartbeat, and for mirrors. */
  async #configure(): Promise<void> {
    await this.run('swarm update --dispatcher-heartbeat 20s')
    await this.run('swarm update --production=false --yes')
  }

  get #trustRegistry(): string {
    return `mkdir -p /etc/tsswarm; echo '{"insecure-registry": ["${this.#registry}"]}' >/etc/tsswarm/daemon.json`
  }
}

/** Returns the processor of the nginx that answers, or the error. */
export function fetchSite(address: string): Promise<string> {
  const signal = AbortSignal.timeout(60_000)
  return new Promise((resolve) => {
    const options = { host: address, headers: { host: 'web.test' }, agent: false, signal }
    get(options, (response) => resolve(text(response))).on('error', (error) =>
      resolve(String(error)),
    )
  })
}

export function testShop(rental: Rental, getServer: () => Server, architecture = 'amd64'): void {
  const create = (words: string): Promise<string> =>
    rental.run(
      `service create --detach --network shop --constraint node.hostname==${getServer().name} ${words}`,
    )
  const untilRow = (): Promise<void> =>
    expect.poll(() => rental.query('table orders'), { interval: 15_000 }).toBe('1\n')

  test('a route answers', async () => {
    await rental.run('network create --driver overlay shop')
    await create(
      `--name web --route web.test:80,http=only ${rental.image} /usr/sbin/nginx -e stderr`,
    )

    await expect.poll(() => fetchSite(getServer().address)).toBe(architecture)
  })

  test('PostgreSQL is reached by its name, and gets a lost table back from a backup', async () => {
    await rental.run('secret create password -')
    await create(
      `--name db --env POSTGRES_PASSWORD=x --mount source=data,target=${POSTGRES_DATA} ${rental.image}`,
    )
    await expect
      .poll(() => rental.run('task exec web.1 pg_isready -t 30 -h db'), { interval: 15_000 })
      .toContain('accepting')
    await rental.query('create table orders as select 1')

    await rental.run(`volume backup data --stop --to ${BACKUPS}`)

    await untilRow()
    await rental.query('drop table orders')
    await rental.run(`volume restore data --replace --from ${BACKUPS}`)

    await untilRow()
  })

  test('a forwarded port leads to a task', async () => {
    const output = await rental.computer.run(`${TSSWARM} service forward --json web 0:80 >forward &
      trap "kill $!" EXIT
      until port=$(grep -Po '"LocalPort": ?\\K\\d+' forward); do kill -0 $!; sleep 1; done
      curl --silent --noproxy '*' http://127.0.0.1:$port`)

    expect(output.split('\n').at(-1)).toBe(architecture)
  })

  test('the route and the row are back after a reboot', async () => {
    await getServer().machine.reboot()

    await expect.poll(() => fetchSite(getServer().address)).toBe(architecture)
    await untilRow()
  })

  test('a line is found after its service was removed', async () => {
    await create(`--name once --restart-condition none ${rental.image} echo needle`)
    const search = (): Promise<string> => rental.run('service logs --grep needle once')
    await expect.poll(search, { interval: 15_000 }).toContain('| needle')

    await rental.run('service rm once')

    await expect.poll(() => rental.run('ps --all'), { interval: 15_000 }).not.toContain('once')
    expect(await search()).toContain('| needle')
  })
}
