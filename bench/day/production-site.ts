/**
 * The swarm of `bench/day.ts --production`, which the README's two commands set up. SeaweedFS stands
 * in for S3, and Pebble for Let's Encrypt.
 */
import { copyFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { asJson, asList } from '../../test/e2e/cluster.ts'
import { Pebble, TestDns } from '../../test/e2e/pebble.ts'
import { type S3Server, startS3Server } from '../../test/e2e/s3-server.ts'
import { PUBLIC_HOST } from './request.ts'
import { NET, NODES, Site } from './site.ts'
import { TABLES } from './tally.ts'

const ACME_PORT = 14_000
/** The file that the folder holds before the first deployment. Each upload holds its own name. */
export const FIRST_UPLOAD = 'logo'

type Typed = Awaited<ReturnType<Site['hosts']['runScript']>>

export class ProductionSite extends Site {
  override hasMirrors = true
  override readonly isProduction = true
  /** The time from the first command until all is protected, without the loading of base images. */
  setUpMs = 0
  protected override readonly tasks: number = 3
  protected readonly composeFile: string = join(import.meta.dirname, 'production', 'compose.yaml')
  readonly #project = join(this.hosts.home, 'shop')
  #s3: S3Server | undefined
  #dns: TestDns | undefined
  #pebble: Pebble | undefined
  #releases = 0
  /** The `tsswarm` that the user types, if it is not that of this checkout. */
  command: string | undefined

  override async open(archive: string): Promise<void> {
    const { hosts } = this
    const place = { net: NET, folder: hosts.folder }
    await this.startHosts()
    this.#s3 = await startS3Server({ address: uplinkAddressOf(NET) })
    this.#dns = new TestDns(place, hosts.addressOf('a'))
    this.#pebble = await Pebble.start(place, this.#dns, ACME_PORT)
    mkdirSync(this.#project)
    copyFileSync(this.composeFile, join(this.#project, 'compose.yaml'))
    mkdirSync(join(this.#project, 'uploads'))
    writeFileSync(join(this.#project, 'uploads', FIRST_UPLOAD), FIRST_UPLOAD)
    writeFileSync(join(this.#project, '.env'), 'POSTGRES_PASSWORD=throwaway\n')
    writeFileSync(join(hosts.home, 'keys'), this.#s3.credentials)
    writeFileSync(join(hosts.home, 'root.pem'), this.#pebble.root)
    const addingMs = Date.now()
    await this.#type(`export $(cat ~/keys)
      tsswarm machine add --manager --allow-unsigned --archive '${archive}' ${NODES.join(' ')} --production --backup-to ${this.#s3.repository}`)
    this.setUpMs = Date.now() - addingMs
    await this.loadImages()
    await this.run(`tsswarm route update ${this.#pebble.flags.join(' ')}`)
    const deployingMs = Date.now()
    await this.deploy(`--route web=${PUBLIC_HOST}`)
    await this.untilProtected()
    this.setUpMs += Date.now() - deployingMs
  }

  override async deploy(flags = ''): Promise<void> {
    this.#writeRelease(false)
    await this.#type(`tsswarm stack deploy ${flags} shop`)
  }

  /** Deploys a version whose home page asks for a column that does not exist. */
  deployBroken(): Promise<Typed> {
    this.#writeRelease(true)
    return this.#try('tsswarm stack deploy shop')
  }

  /** Returns the page, or undefined if the request fails. */
  async visit(path: string, method = 'GET'): Promise<string | undefined> {
    const { status, output } = await this.hosts.runScript(
      `curl -sf -X ${method} --cacert ~/root.pem --connect-to ::a: https://${PUBLIC_HOST}${path}`,
    )
    return status === 0 ? output : undefined
  }

  /** Waits for the certificate, the mirrors, the volumes' backups, and the swarm's after those. */
  async untilProtected(): Promise<void> {
    await this.until('HTTPS', async () => (await this.visit('/page')) !== undefined)
    await this.untilSettled()
    await this.until('a table without a weakness', async () => {
      const { Services, Pending } = asJson(await this.read('/tsswarm/v1/protection'))
      return String(Pending) === '' && asList(Services).every(({ Survives }) => Survives === 'yes')
    })
    const backups = await Promise.all(
      TABLES.map(async (table) => asJson((await this.readVolume(table))['Backups'])['LastAt']),
    )
    await this.until('a backup of the swarm', async () => {
      const { Succeeded = {} } = asJson(await this.read('/tsswarm/v1/backup-schedule'))
      const startedMs = Date.parse(String(asJson(Succeeded)['StartedAt']))
      return backups.every((time) => Date.parse(String(time)) < startedMs)
    })
  }

  /** Replaces all hosts with empty ones, and restores the swarm from its recovery file. */
  async recover(archive: string): Promise<void> {
    const { hosts } = this
    await Promise.all(NODES.map((name) => hosts.cutPower(name)))
    for (const name of NODES) rmSync(join(hosts.folder, `${name}.disk`), { recursive: true })
    await Promise.all(NODES.map((name) => hosts.powerOn(name)))
    await this.meetHosts()
    await this.#type(
      `tsswarm machine restore --allow-unsigned --archive '${archive}' ~/.local/share/tsswarm/recovery/* ${NODES.join(' ')}`,
    )
    await this.untilProtected()
  }

  override async close(): Promise<void> {
    this.#pebble?.signal('SIGKILL')
    this.#dns?.close()
    await this.#s3?.stop()
    await super.close()
  }

  #writeRelease(isBroken: boolean): void {
    const variables = `RELEASE=${++this.#releases}${isBroken ? ' IS_BROKEN=1' : ''}`
    writeFileSync(join(this.#project, 'Dockerfile'), `FROM shop:1\nENV ${variables}\nEXPOSE 80\n`)
  }

  async #type(script: string): Promise<void> {
    const { status } = await this.#try(script)
    if (status !== 0) throw new Error(`the command has ended with code ${status}`)
  }

  /** Runs a command on the user's computer, and shows what the user would see. */
  async #try(script: string): Promise<Typed> {
    const path = this.command === undefined ? '' : `PATH=${dirname(this.command)}:$PATH; `
    const typed = await this.hosts.runScript(`${path}cd ${this.#project}; ${script}`)
    process.stdout.write(typed.output.replaceAll(/^(?=.)/gm, '  | '))
    return typed
  }
}
