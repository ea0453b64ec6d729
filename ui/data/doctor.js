/** Runs the `tsswarm doctor` checks on demand and stores their findings. */
import { signal } from '@preact/signals'
import { callForLines, messageOf } from './api.js'

/** @typedef {import('../../rules/api/problems.ts').FindingJson & { Node: string }} Finding */

export const findings = signal(/** @type {Finding[]} */ ([]))
export const doctor = signal({ isRunning: false, hasRun: false, error: '' })

export async function runDoctor() {
  findings.value = []
  doctor.value = { isRunning: true, hasRun: false, error: '' }
  try {
    for await (const lines of callForLines('POST /examine', {})) {
      const found = lines.flatMap((line) =>
        'Nodes' in line ? [] : line.Findings.map((finding) => ({ ...finding, Node: line.ID })),
      )
      findings.value = [...findings.value, ...found]
    }
    doctor.value = { isRunning: false, hasRun: true, error: '' }
  } catch (error) {
    doctor.value = { isRunning: false, hasRun: false, error: messageOf(error) }
  }
}
