/**
 * Lists the transcripts, which are recorded sessions of the docker CLI with a real Docker Engine.
 * Also compares the output of tsswarm with the recorded output. The comparison fails if it finds a
 * difference that docs/docker-differences.md does not list.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { expect } from 'vitest'
import { type Client, findClients } from './client.ts'
import { listDifferences } from './differences.ts'
import {
  type Difference,
  expectedOf,
  formatSteps,
  type Output,
  parseTranscript,
  type Step,
  type Transcript,
  withOwnDefaults,
} from './transcript.ts'

const FOLDER = join(import.meta.dirname, 'transcripts')

/**
 * The names of the transcripts (recorded sessions of the docker CLI) whose commands need running
 * containers.
 */
export const WITH_CONTAINERS: readonly string[] = [
  'clients',
  'containers',
  'operator',
  'options',
  'registry',
  'single',
  'standalone',
]

export type NamedTranscript = Transcript & { readonly name: string }

export const transcripts: readonly NamedTranscript[] = readdirSync(FOLDER)
  .filter((file) => file.endsWith('.txt'))
  .map((file) => ({
    name: basename(file, '.txt'),
    ...parseTranscript(readFileSync(join(FOLDER, file), 'utf8')),
  }))

export const differences: readonly Difference[] = listDifferences(
  'Differences in the output of the docker command',
)

/**
 * Lists the runs to replay. A transcript is a docker CLI session that was recorded with one or more
 * CLI versions. It gets one run for each of those versions that is installed.
 */
export function listRuns(): readonly (NamedTranscript & { readonly client: Client })[] {
  const clients = findClients()
  return transcripts.flatMap((transcript) =>
    clients
      .filter(({ version }) => transcript.clients.includes(version))
      .map((client) => ({ ...transcript, client })),
  )
}

/** Throws unless the output equals the recording, except for the listed differences. */
export function expectAsRecorded(
  steps: readonly Step[],
  client: Client,
  outputs: readonly Output[],
): void {
  const withOutput = (step: Step, output: Output): Step => ({ ...step, output, others: new Map() })
  const shown = steps.map((step, at) => withOutput(step, outputs[at] ?? []))
  const expected = steps.map((step, at) =>
    withOutput(
      step,
      withOwnDefaults(expectedOf(step, client.version, differences), outputs[at] ?? []),
    ),
  )
  expect(formatSteps(shown)).toBe(formatSteps(expected))
}
