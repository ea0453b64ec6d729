/**
 * Watches a cluster's list of problems as the dashboard gets it, receives the notifications, and runs
 * the commands of a fix. `planted-faults.ts` uses it.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import { dirname } from 'node:path'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { expect } from 'vitest'
import { type Host, TSSWARM, waitFor } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { asJson, asList, type Cluster } from './cluster.ts'

const WAIT_MS = 180_000

export type Entry = {
  readonly key: string
  readonly name: string
  /** The title and the cause. */
  readonly text: string
  readonly fix: string
  readonly consequences: readonly string[]
}

export class ProblemObserver {
  /** The messages about failures that the webhook has got. */
  readonly #failures: Readonly<Record<string, unknown>>[] = []
  readonly #server: Server = createServer(async (request, response) => {
    const body = asJson(await json(request))
    if (body['Status'] === 'failed') this.#failures.push(body)
    response.end()
  })
  readonly #cluster: Cluster
  readonly #manager: Host
  #expectedCount = 0

  constructor(cluster: Cluster, manager: Host) {
    this.#cluster = cluster
    this.#manager = manager
  }

  async open(): Promise<void> {
    const address = uplinkAddressOf(this.#cluster.state.place.net)
    await once(this.#server.listen(0, address), 'listening')
    const URL = `http://${address}:${asJson(this.#server.address())['port']}/`
    const body = { Name: 'test', URL }
    await this.#cluster.insist(this.#manager, 'POST', '/tsswarm/v1/destinations', body)
  }

  close(): void {
    this.#server.close()
  }

  /** Returns the entries with the severity `problem`. The machine's kernel may cause warnings. */
  async list(manager: Host = this.#manager): Promise<readonly Entry[]> {
    const overview = asJson(await this.#cluster.call(manager, 'GET', '/tsswarm/v1/overview'))
    return asList(Object.values(asJson(overview['Problems'])))
      .filter((row) => row['Severity'] === 'problem')
      .toSorted((a, b) => Number(a['Rank']) - Number(b['Rank']))
      .map((row) => ({
        key: String(row['Key']),
        name: String(asJson(row['Subject'])['Name']),
        text: `${row['Title']}: ${row['Cause']}`,
        fix: String(row['Fix']),
        consequences: asList(row['Consequences']).map((each) => String(each['Title'])),
      }))
  }

  /**
   * Waits until each pattern matches one entry, and the list has no others. Returns the entries in the
   * order of the patterns.
   */
  untilListed(patterns: readonly RegExp[]): Promise<readonly Entry[]> {
    let last: readonly Entry[] = []
    return waitFor(`the problems ${patterns.join(' ')}`, WAIT_MS, async () => {
      last = await this.list()
      const entries = patterns.flatMap((each) => last.find(({ text }) => each.test(text)) ?? [])
      return entries.length === patterns.length && last.length === entries.length
        ? entries
        : undefined
    }).catch((error: unknown) => {
      throw new Error(`${String(error)}\n${JSON.stringify(last, undefined, 2)}`)
    })
  }

  /** Waits for the one message about each new entry. No message so far may be about anything else. */
  async expectOneMessageEach(entries: readonly Entry[]): Promise<void> {
    // A service that fails at its deployment may be reported as that deployment.
    const count = ({ key, name }: Entry): number =>
      this.#failures.filter((each) =>
        each['Kind'] === 'deployment'
          ? String(each['Title'])
              .split(/\W+/)
              .includes(name || key)
          : [key, `problem/${key}`].includes(String(each['Key'])),
      ).length
    await waitFor('the messages', WAIT_MS, async () => entries.every(count) || undefined)
    expect(entries.map(count)).toEqual(entries.map(() => 1))
    this.#expectedCount += entries.length
    expect(this.#failures.map((each) => each['Title'])).toHaveLength(this.#expectedCount)
  }

  /** Runs the command of the fix that begins with these words, through a shell on the host. */
  async runFix(
    { fix }: Pick<Entry, 'fix'>,
    start: string,
    host: Host = this.#manager,
  ): Promise<string> {
    expect(fix).toContain(start)
    const [command = ''] = fix.slice(fix.indexOf(start)).split(/[;,] /)
    const env = {
      ...process.env,
      PATH: `${dirname(TSSWARM)}:${process.env['PATH']}`,
      TSSWARM_HOST: `unix://${host.socket}`,
    }
    const args = [`--net=/run/netns/${host.netns}`, 'sh', '-ec', command]
    const { stdout, stderr } = await promisify(execFile)('nsenter', args, { env })
    return stdout + stderr
  }
}
