/** Tests which counters a router reads. A table of numbers stands in for the worker. */
import { expect, test } from 'vitest'
import { StatReader } from './stat-reader.ts'

const HEAD = '# pxname,svname,mode,scur,stot,hrsp_2xx,'

/** A worker with ten routes of one task each. */
class Worker {
  readonly backends = Array.from({ length: 10 }, () => ({ asked: 0, begun: 0, ended: 0 }))
  readonly #reader = new StatReader()
  /** The next answer with servers is cut off. */
  isCutting = false
  commands: string[] = []

  count(at: number, ...steps: readonly ('asked' | 'begun' | 'ended')[]): void {
    for (const backend of this.backends.slice(at, at + 1)) for (const step of steps) backend[step]++
  }

  /** Returns the responses that have begun at the task of each backend that was read. */
  read(): Readonly<Record<string, number | undefined>> {
    this.commands = []
    const reading = this.#reader.read()
    let step = reading.next()
    while (!step.done) step = reading.next(this.#answer(step.value))
    const rows = [...(step.value ?? [])]
    return Object.fromEntries(rows.map(([name, own]) => [name, own.get('task')?.requests]))
  }

  #answer(command: string): string {
    this.commands.push(command)
    const [, , proxy, type] = command.split(' ')
    const sum = (key: 'asked' | 'ended'): number =>
      this.backends.reduce((all, each) => all + each[key], 0)
    const row = (names: string, asked: number, ended: number): string =>
      `${names},http,${asked - ended},${asked},${ended},`
    if (type === '1') return `${HEAD}\n${row('web,FRONTEND', sum('asked'), sum('ended'))}\n\n`
    const rows = this.backends.flatMap(({ asked, begun, ended }, at) =>
      proxy === '-1' || proxy === `b_${at}`
        ? [
            ...(type === '6' ? [row(`b_${at},task`, asked, begun)] : []),
            row(`b_${at},BACKEND`, asked, ended),
          ]
        : [],
    )
    const isCut = type === '6' && this.isCutting
    if (isCut) this.isCutting = false
    return isCut ? `${HEAD}\n${rows[0]}\n` : `${HEAD}\n${rows.join('\n')}\n\n`
  }
}

test('a request has only its own backend read', () => {
  const worker = new Worker()
  for (let at = 0; at < 10; at++) worker.count(at, 'asked', 'begun', 'ended')
  expect([Object.keys(worker.read()).length, worker.commands.length]).toEqual([10, 3])

  worker.count(3, 'asked', 'begun', 'ended')

  expect(worker.read()).toEqual({ b_3: 2 })
  expect(worker.read()).toEqual({})
})

test('an idle worker costs little more than its frontends, also with an open WebSocket', () => {
  const worker = new Worker()
  worker.count(0, 'asked', 'begun')

  const commands = Array.from({ length: 1_000 }, () => worker.read() && worker.commands).flat()

  expect(commands.length).toBeLessThan(1_030)
})

test('a response that begins late is found before it ends', () => {
  const worker = new Worker()
  worker.count(0, 'asked')
  for (let reading = 0; reading < 10; reading++) worker.read()

  worker.count(0, 'begun')

  expect(Array.from({ length: 10 }, () => worker.read())).toContainEqual({ b_0: 1 })
})

test('a backend whose rows were cut off is read again', () => {
  const worker = new Worker()
  worker.count(0, 'asked', 'begun', 'ended')
  worker.isCutting = true

  expect([worker.read(), worker.read()]).toEqual([{}, { b_0: 1 }])
})
