/** Shows a service's autoscaling with its latest decisions, and the dialog that sets it up. */
import { useState } from 'preact/hooks'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { formatDuration } from '../model/format.js'
import { showAge } from '../widgets/basics.js'
import { Section } from '../widgets/details.js'
import { DialogButton } from '../widgets/dialog.js'
import { Field } from '../widgets/fields.js'
import { table } from '../widgets/table.js'
import { SpecDialog } from './service-actions.js'

/** @import { Stored } from '../data/services.js' */
/** @import { Service } from '../model/cluster-state.js' */
/** @typedef {{ service: Service, onClose: () => void }} DialogProps */

const LABEL = 'tsswarm.autoscale'
/** @type {readonly (readonly [key: string, label: string, hint: string])[]} */
const FIELDS = [
  ['min', 'Fewest tasks', 'default 1'],
  ['max', 'Most tasks', ''],
  ['requests', 'Requests per task', 'per second, such as 50'],
  ['cpu', 'CPU per task', 'such as 0.5 or 70%'],
  ['memory', 'Memory per task', 'such as 512m or 70%'],
  ['shrink-after', 'Shrink after', 'default 5m'],
  ['warm-up', 'Ignore the CPU and memory of a new task for', 'default 20s'],
]

/** @param {{ service: Service }} props */
export function Autoscaling({ service }) {
  const { Autoscaling: status, Labels, Name } = service
  if (service.Mode !== 'replicated') return undefined
  /** @type {(label: string, dialog: unknown) => unknown} */
  const button = (label, dialog) =>
    may('service:update', Labels) && html`<${DialogButton} ...${{ label, dialog, service }} />`
  if (status === undefined) {
    const tools = LABEL in Labels ? undefined : button('Turn on', SettingsDialog)
    if (tools === false) return undefined
    return html`<${Section} title="Autoscaling" tools=${tools}>
      <p class="muted">${tools ? 'The number of tasks is fixed.' : 'Autoscaling rests while the service has 0 replicas.'}</p>
    <//>`
  }
  const tools = html`${button('Turn off', OffDialog)}${button('Change', SettingsDialog)}`
  const rows = status.Decisions.map((decision) => ({ ...decision, ID: decision.At }))
  return html`
    <${Section} title="Autoscaling" tools=${tools}>
      <p class="muted">Between ${status.Min} and ${status.Max} tasks, for ${status.Targets}. It shrinks after ${formatDuration(status.ShrinkAfter / 1e6)}.</p>
      ${status.Message && html`<p class=${status.Trouble ? 'box waiting' : 'muted'} role="status">${Name} ${status.Message}.</p>`}
      ${
        rows.length > 0 &&
        table({
          label: 'Decisions',
          rows,
          columns: [
            { title: 'When', width: 16, show: ({ At }) => showAge(At) },
            { title: 'Decision', show: ({ Message }) => Message },
          ],
        })
      }
    <//>`
}

/** @param {DialogProps} props */
function SettingsDialog(props) {
  const { Labels, Name } = props.service
  const [known] = useState(() => parseFields(Labels[LABEL]))
  const [values, setValues] = useState(known)
  const pairs = Object.entries(values).map(([key, value]) => [key, value.trim()])
  const format = (/** @type {string[][]} */ some) => some.map((pair) => pair.join('=')).join(',')
  const text = format(pairs.filter(([, value]) => value !== ''))
  // The flag keeps the settings that it does not name, so it must name the removed ones.
  const flag = format(pairs.filter(([key = '', value]) => value !== '' || key in known))
  /** @param {Stored} stored */
  const edit = ({ Spec }) => ({ ...Spec, Labels: { ...Spec.Labels, [LABEL]: text } })
  return html`
    <${SpecDialog} ...${props} verb="Autoscale" edit=${edit} words=${['service', 'update', '--autoscale', flag, Name]}>
      ${FIELDS.map(
        ([key, label, hint]) =>
          html`<${Field} ...${{ key, label, hint }} required=${key === 'max'} value=${values[key] ?? ''}
            onValue=${(/** @type {string} */ value) => setValues({ ...values, [key]: value })} />`,
      )}
    <//>`
}

/** @param {DialogProps} props */
function OffDialog(props) {
  const { Name, Desired } = props.service
  /** @param {Stored} stored */
  const edit = ({ Spec }) => {
    const { [LABEL]: _, ...Labels } = Spec.Labels ?? {}
    return { ...Spec, Labels, Mode: { Replicated: { Replicas: Desired } } }
  }
  return html`
    <${SpecDialog} ...${props} verb="Stop autoscaling" edit=${edit} words=${['service', 'update', '--autoscale', 'off', Name]}>
      <p>The service keeps its present number of tasks.</p>
    <//>`
}

/** @param {string | undefined} text @returns {Record<string, string>} */
function parseFields(text) {
  const fields = text?.split(',') ?? []
  return Object.fromEntries(fields.map((field) => field.split('=').map((part) => part.trim())))
}
