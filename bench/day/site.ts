/**
 * The swarm of `bench/day.ts`: three managers under systemd, which run the shop and send their
 * notifications to a webhook in this process.
 */

import { once } from 'node:events'
import { copyFileSync, mkdirSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { callApi } from '../../deploy/quickstart/api.ts'
import { sleep, waitFor } from '../../deploy/quickstart/cluster.ts'
import { addressOf, uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { defined } from '../../lib/assert.ts'
import { asJson, asList } from '../../test/e2e/cluster.ts'
import { isFresh } from '../../test/e2e/database.ts'
import { BareHosts, type Name } from '../../test/e2e/machine-hosts.ts'
import { SHOP, writeImages } from './images.ts'
import { HOST } from './request.ts'
import { TABLES, type Table } from './tally.ts'

export const NODES: readonly Name[] = ['a', 'b', 'c']
export const DROP_INS = '/etc/systemd/system/tsswarm.service.d'

export const NET = { prefix: 'day', number: 70 }
export const FLOATING: string = addressOf(NET, 50)
const WEBHOOK_PORT = 18_070
const WAIT_MS = 180_000

type Json = Readonly<Record<string, unknown>>

export class Site {
  hasMirrors = false
  readonly isProduction: boolean = false
  readonly hosts: BareHosts = new BareHosts(NET, NODES, 'disk')
  readonly notifications: string[] = []
  protected readonly tasks: number = 5
  readonly #webhook = createServer(async (request, response) => {
    this.notifications.push(await text(request).catch(String))
    response.end()
  })
  #releases = 0

  /** Installs a release archive, and deploys the shop with that release's command. */
  async open(archive: string): Promise<void> {
    const { hosts } = this
    mkdirSync(join(hosts.folder, 'backups'))
    copyFileSync(join(SHOP, 'compose.yaml'), join(hosts.folder, 'compose.yaml'))
    await this.startHosts()
    await once(this.#webhook.listen(WEBHOOK_PORT, uplinkAddressOf(NET)), 'listening')
    const { status, output } = await hosts.runScript(
      `tsswarm machine add --manager --allow-unsigned --archive '${archive}' ${NODES.join(' ')}`,
    )
    if (status !== 0) throw new Error(output)
    // The Compose file gives the volumes their copies.
    await this.run('tsswarm swarm update --production=false --yes')
    await this.loadImages()
    await this.run(`for name in db backup; do echo throwaway | tsswarm secret create \${name}_password -; done
      tsswarm notify add monitor http://${uplinkAddressOf(NET)}:${WEBHOOK_PORT}`)
    await this.deploy()
  }

  protected async startHosts(): Promise<void> {
    writeImages(this.hosts.folder)
    await this.hosts.start()
    await this.meetHosts()
  }

  /** Sends the daemons' logs to files, and lets the user's computer trust the hosts. */
  protected async meetHosts(): Promise<void> {
    for (const name of NODES) {
      const unit = `[Service]\nStandardOutput=append:${this.logOf(name)}`
      this.hosts.runOn(name, `mkdir ${DROP_INS}; echo '${unit}' >${DROP_INS}/log.conf`)
    }
    await this.hosts.runScript(`ssh-keyscan -t ed25519 ${NODES.join(' ')} >~/.ssh/known_hosts`)
  }

  protected async loadImages(): Promise<void> {
    const load = `for image in ${this.hosts.folder}/*.tar; do tsswarm load --input $image; done`
    await Promise.all(NODES.map((name) => this.hosts.runBeside(name, load)))
  }

  /** Gives the shop a route, and the swarm a floating address. */
  async float(): Promise<void> {
    await this.run(`tsswarm service update --route-add ${HOST}:80,http=only shop_web
      tsswarm route update --floating-address ${FLOATING}`)
  }

  async getHolder(): Promise<Name> {
    const { Holders } = asJson(asJson(await this.read('/tsswarm/v1/routes'))['Floating'])
    return defined(
      NODES.find((name) => String(Holders) === name),
      'one router has the address',
    )
  }

  close(): Promise<void> {
    this.#webhook.close().closeAllConnections()
    return this.hosts.close()
  }

  async powerOn(name: Name): Promise<void> {
    await this.hosts.powerOn(name)
    await this.until(`the daemon of ${name}`, () =>
      this.hosts.runBeside(name, 'tsswarm node ls').then(
        () => true,
        () => false,
      ),
    )
  }

  logOf(name: Name): string {
    return join(this.hosts.folder, `${name}.log`)
  }

  run(script: string): Promise<string> {
    return this.hosts.runBeside('a', script)
  }

  /** Deploys the next release of the application. */
  async deploy(): Promise<void> {
    await this.run(`cd ${this.hosts.folder}
      RELEASE=${++this.#releases} BACKUPS=$PWD/backups tsswarm stack deploy -c compose.yaml shop`)
  }

  /** Returns the answer of the first manager that gives one. */
  async ask(path: string): Promise<unknown> {
    const askOne = async (name: Name): Promise<unknown> => {
      const socket = this.hosts.pathOn(name, '/run/tsswarm/docker.sock')
      const { status, body } = await callApi({ socket, path, timeoutMs: 5_000 })
      return status === 200 ? body : undefined
    }
    for (const name of NODES) {
      const body = await askOne(name).catch(() => undefined)
      if (body !== undefined) return body
    }
    return undefined
  }

  read(path: string): Promise<unknown> {
    return waitFor(`an answer to ${path}`, WAIT_MS, () => this.ask(path))
  }

  async readVolume(table: Table): Promise<Json> {
    return asJson(await this.read(`/tsswarm/v1/volumes/shop_${table}`))
  }

  async getHome(table: Table): Promise<Name> {
    const { Node } = asJson((await this.readVolume(table))['Home'])
    return defined(
      NODES.find((name) => name === Node),
      'the volume has a home',
    )
  }

  async listRunning(filters: Json = {}): Promise<readonly Json[]> {
    const tasks = await this.read(`/tasks?filters=${encodeURIComponent(JSON.stringify(filters))}`)
    return asList(tasks).filter(({ Status }) => asJson(Status)['State'] === 'running')
  }

  async until(what: string, holds: () => Promise<boolean>): Promise<void> {
    // Frequent questions would take CPU time from the hosts.
    await waitFor(what, WAIT_MS, async () => (await holds()) || sleep(400).then(() => undefined))
  }

  /** Waits until all nodes and tasks are up, and each volume has a fresh standby. */
  async untilSettled(): Promise<void> {
    await this.until('all nodes', async () =>
      asList(await this.read('/nodes')).every(
        ({ Status, ManagerStatus }) =>
          asJson(Status)['State'] === 'ready' &&
          asJson(ManagerStatus)['Reachability'] === 'reachable',
      ),
    )
    const sinceMs = Date.now()
    for (const table of TABLES)
      await this.until(`a standby of the ${table}`, async () => {
        const { State, Standbys } = await this.readVolume(table)
        return State === 'ready' && asList(Standbys).some((standby) => isFresh(standby, sinceMs))
      })
    await this.until('all tasks', async () => (await this.listRunning()).length === this.tasks)
  }
}
