/**
 * `npm run docker:record [-- NAME…]` records the named transcripts, or all of them by default. A
 * transcript is a docker CLI session: handwritten commands and their recorded output. This script
 * runs the commands with each installed docker CLI against two real Docker Engines. It requires
 * root on Linux, `dockerd` and `busybox-static`.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { type Client, findClients, openShell } from './client.ts'
import { Engines } from './engines.ts'
import {
  formatTranscript,
  newOutput,
  type Output,
  parseTranscript,
  type Step,
} from './transcript.ts'

const FOLDER = join(import.meta.dirname, 'transcripts')
/**
 * The session that tests Docker Compose and Docker's Python SDK. It is recorded only with the
 * oldest docker CLI, which comes with the Engine.
 */
const OF_OTHER_CLIENTS = 'clients.txt'

async function main(names: readonly string[]): Promise<void> {
  const files = readdirSync(FOLDER).filter(
    (file) =>
      file.endsWith('.txt') && (names.length === 0 || names.includes(basename(file, '.txt'))),
  )
  const engines = await Engines.open()
  try {
    for (const file of files) {
      const path = join(FOLDER, file)
      const { steps } = parseTranscript(readFileSync(path, 'utf8'))
      const outputs = new Map<string, readonly Output[]>()
      for (const client of findClients().slice(file === OF_OTHER_CLIENTS ? -1 : 0))
        outputs.set(client.version, await record(engines, client, steps))
      const clients = [...outputs.keys()]
      const recorded = steps.map((step, at) => withOutputs(step, at, outputs))
      writeFileSync(
        path,
        formatTranscript({ clients, engine: engines.getVersion(), steps: recorded }),
      )
      process.stdout.write(`${file}: ${steps.length} commands by ${clients.join(', ')}\n`)
    }
  } finally {
    await engines.close()
  }
}

async function record(
  engines: Engines,
  client: Client,
  steps: readonly Step[],
): Promise<readonly Output[]> {
  await engines.beginSwarm()
  const home = mkdtempSync(join(tmpdir(), 'tsswarm-record-'))
  const run = openShell(client, { home, socket: engines.socket, peer: engines.peerSocket })
  const version = engines.getVersion()
  const outputs: Output[] = []
  for (const { command } of steps) outputs.push(newOutput(await run(command), version))
  rmSync(home, { recursive: true })
  return outputs
}

/**
 * Each command of a test session (`step`) is recorded with several docker CLI versions. Returns a
 * copy of `step` with the new outputs. The newest version's output is always included. An older
 * version's output is included only if it differs.
 */
function withOutputs(
  step: Step,
  at: number,
  outputs: ReadonlyMap<string, readonly Output[]>,
): Step {
  const [[, output] = ['', []], ...others] = [...outputs].map(
    ([version, all]): [string, Output] => [version, all[at] ?? []],
  )
  const differing = others.filter(([, other]) => other.join('\n') !== output.join('\n'))
  return { ...step, output, others: new Map(differing) }
}

await main(process.argv.slice(2))
