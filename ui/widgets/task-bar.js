/** Shows how many tasks are in each state, as a bar and in words. */
import { html } from '../html.js'
import { TONES } from '../model/status.js'

/** @import { Tone } from '../model/status.js' */

/** Returns a text such as `3 running, 1 failed`. @param {readonly Tone[]} tones */
export function describeTones(tones) {
  const parts = countTones(tones).map(({ tone, count }) => `${count.toLocaleString('en')} ${tone}`)
  return parts.join(', ') || 'no tasks'
}

/** @param {readonly Tone[]} tones */
function countTones(tones) {
  return TONES.map((tone) => ({
    tone,
    count: tones.filter((each) => each === tone).length,
  })).filter(({ count }) => count > 0)
}

/** @param {{ tones: readonly Tone[] }} props */
export function TaskBar({ tones }) {
  return html`
    <span class="bar">
      ${countTones(tones).map(({ tone, count }) => html`<i class=${tone} style=${{ flexGrow: count }} />`)}
    </span>`
}
