/** Runs the `tsswarm doctor` checks on demand and stores their findings. */
import { signal } from '@preact/signals'
import { messageOf, readJsonLines, send } from './api.js'

/** @import { Finding } from '../model/problems.js' */

export const findings = signal(/** @type {Finding[]} */ ([]))
export const doctor = signal({ isRunning: false, hasRun: false, error: '' })

export async function runDoctor() {
  findings.value = []
  doctor.value = { isRunning: true, hasRun: false, error: '' }
  try {
    /** @type {AsyncGenerator<{ ID: string, Findings?: Omit<Finding, 'Node'>[] }[]>} */
    const stream = readJsonLines(await send('POST /tsswarm/v1/examine'))
    for await (const lines of stream) {
      const found = lines.flatMap(({ ID, Findings = [] }) =>
        Findings.map((finding) => ({ ...finding, Node: ID })),
      )
      findings.value = [...findings.value, ...found]
    }
    doctor.value = { isRunning: false, hasRun: true, error: '' }
  } catch (error) {
    doctor.value = { isRunning: false, hasRun: false, error: messageOf(error) }
  }
}
