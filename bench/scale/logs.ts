/** The `scale` benchmark's cases of one very long log line, and of many clients that follow a log. */
import { get, type IncomingMessage } from 'node:http'
import { type Host, IMAGE, mustTsswarm, sleep, waitFor } from '../../deploy/quickstart/cluster.ts'
import { type Case, call, checkCount, type Trial, WAIT_MS } from './trial.ts'

/** The size of the header that precedes each piece of output in the Engine API's log stream. */
const HEADER_BYTES = 8
const FOLLOWED_MS = 5_000

export const logLine: Case = { size: 10_000_000, unit: 'bytes in a line', run: readLongLine }
export const logStreams: Case = { size: 1_000, unit: 'log streams', run: followMany }

async function readLongLine({ host, size, step }: Trial): Promise<void> {
  await step('start, write and follow', async () => {
    await createWriter(host, `busybox head -c ${size} /dev/zero | busybox tr '\\0' x; echo`)
    const follower = await Follower.open(host)
    await waitFor('the line', WAIT_MS, async () => (follower.lines > 0 ? true : undefined))
    follower.close()
    checkCount('bytes', follower.bytes, size + 1)
  })
  for (const flags of [[], ['--tail', '1']])
    await step(['service logs', ...flags].join(' '), async () => {
      const text = await mustTsswarm(host, 'service', 'logs', '--raw', ...flags, 'writer')
      checkCount('bytes', text.length, size + 1)
    })
}

async function followMany({ host, size, step }: Trial): Promise<void> {
  await createWriter(host, 'while :; do echo line; sleep 1; done')
  let followers: readonly Follower[] = []
  const untilNewLines = (): Promise<unknown> => {
    const before = followers.map(({ lines }) => lines)
    return waitFor('a new line on each stream', WAIT_MS, async () =>
      followers.every(({ lines }, at) => lines > (before[at] ?? 0)) ? true : undefined,
    )
  }
  await waitFor('the first line', WAIT_MS, async () =>
    (await mustTsswarm(host, 'service', 'logs', 'writer')) === '' ? undefined : true,
  )

  await step('open all at once', async () => {
    followers = await Promise.all(Array.from({ length: size }, () => Follower.open(host)))
    await untilNewLines()
  })
  await step('follow for 5 s', () => sleep(FOLLOWED_MS))
  await untilNewLines()
  await step('close all', async () => {
    for (const follower of followers) follower.close()
    await mustTsswarm(host, 'service', 'logs', 'writer')
  })
}

async function createWriter(host: Host, script: string): Promise<void> {
  const ContainerSpec = { Image: IMAGE, Command: ['sh', '-c', `${script}; exec sleep 1000`] }
  await call(host, 'POST', '/services/create', { Name: 'writer', TaskTemplate: { ContainerSpec } })
}

/** Follows the writer's log, and counts its lines and bytes. */
class Follower {
  bytes = 0
  readonly #response: IncomingMessage
  #lines = 0
  #rest: Buffer = Buffer.alloc(0)
  #failure: string | undefined

  private constructor(response: IncomingMessage) {
    this.#response = response
    response.on('data', (chunk: Buffer) => this.#add(chunk))
    response.on('close', () => {
      this.#failure ??= `status ${response.statusCode} ${this.#rest}`
    })
  }

  static open({ socket }: Host): Promise<Follower> {
    const path = '/services/writer/logs?stdout=1&follow=1'
    return new Promise((resolve, reject) => {
      get({ socketPath: socket, path, agent: false }, (response) =>
        resolve(new Follower(response)),
      ).on('error', reject)
    })
  }

  /** Throws if the stream has ended. */
  get lines(): number {
    if (this.#failure !== undefined) throw new Error(`a log stream has ended: ${this.#failure}`)
    return this.#lines
  }

  close(): void {
    this.#response.destroy()
  }

  #add(chunk: Buffer): void {
    this.#rest = Buffer.concat([this.#rest, chunk])
    while (this.#rest.length >= HEADER_BYTES) {
      const end = HEADER_BYTES + this.#rest.readUInt32BE(4)
      if (this.#rest.length < end) return
      const text = this.#rest.toString('latin1', HEADER_BYTES, end)
      if (this.#rest[0] !== 1) this.#failure = text
      this.bytes += text.length
      this.#lines += text.split('\n').length - 1
      this.#rest = this.#rest.subarray(end)
    }
  }
}
