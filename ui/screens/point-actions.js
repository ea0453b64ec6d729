/** The dialogs of `points.js`. They make a checkpoint, go back, and open a point as a copy. */
import { useRef, useState } from 'preact/hooks'
import { ApiError, call, withLosses } from '../data/api.js'
import { html } from '../html.js'
import { STACK_LABEL } from '../model/cluster-state.js'
import { formatTime } from '../model/format.js'
import { suggestName, toRewindWords } from '../model/points.js'
import { listStacks } from '../model/stacks.js'
import { href } from '../router.js'
import { ErrorBox, Loading } from '../widgets/basics.js'
import { ActionDialog } from '../widgets/dialog.js'
import { Checkbox, Field, SelectField, useForm } from '../widgets/fields.js'
import { useLoaded } from '../widgets/loading.js'
import { notify } from '../widgets/notices.js'
import { afterTyping } from '../widgets/plan.js'
import { PasswordDialog, usePassword } from './stack-preview.js'
import { change } from './volume-actions.js'

/** @import { ClusterState } from '../model/cluster-state.js' */
/** @import { Subject } from '../model/points.js' */
/** @typedef {{ state: ClusterState, subject: Subject, onClose: () => void }} Props */
/** @typedef {Props & { point: string, asOf: string }} PointProps */

const ALLOWANCES = {
  CopySecrets: 'Copy the secrets, variables and configs (CopySecrets)',
  AllowUncleaned: 'Copy volumes that no job cleans (--allow-uncleaned)',
  AllowShared: 'Use external volumes, networks and secrets (--allow-shared)',
  AllowInconsistent: 'Accept copies from different instants (--allow-inconsistent)',
}

const LIFETIMES = [
  ['3600', '1 hour'],
  ['86400', '1 day'],
  ['259200', '3 days'],
  ['604800', '7 days'],
]

/**
 * If a volume lacks the point, the plan is refused. `consent` then lets the user accept another one.
 * @param {Subject} subject @param {string | undefined} Point
 */
function usePlan({ kind, name }, Point) {
  const [losses, setLosses] = useState(/** @type {readonly string[]} */ ([]))
  const [accepted, setAccepted] = useState(/** @type {readonly string[]} */ ([]))
  const loaded = useLoaded(
    (signal) =>
      withLosses(accepted, signal, () =>
        call(`POST /${kind}s/:name/rewind/plan`, { name, body: { Point } }, { signal }),
      ).catch((failure) => {
        if (failure instanceof ApiError) setLosses([...accepted, ...failure.losses])
        throw failure
      }),
    [accepted],
  )
  const onValue = (/** @type {boolean} */ isOn) => setAccepted(isOn ? losses : [])
  const consent =
    losses.length > 0 &&
    html`<${Checkbox} label=${`Accept this for ${losses.join(', ')}`} isOn=${accepted.length === losses.length} onValue=${onValue} />`
  return { ...loaded, accepted, consent }
}

/** @param {{ warnings: readonly string[] }} props */
function Warnings({ warnings }) {
  return warnings.map((warning) => html`<p class="box waiting">${warning}</p>`)
}

/** @param {Props} props */
export function CheckpointDialog({ subject: { kind, name }, onClose }) {
  const run = () => call(`POST /${kind}s/:name/checkpoint`, { name })
  return html`
    <${ActionDialog} title=${`Make a checkpoint of ${name}`} verb="Make a checkpoint" words=${[kind, 'checkpoint', name]} ...${{ run, onClose }}>
      <p>This saves the present data as a point to go back to. All volumes of a stack share it.</p>
    <//>`
}

/** Without a point, a stack goes back to before its last deployment. @param {Props & { point?: string, target: string }} props */
export function GoBackDialog({ state, subject, point, target, onClose }) {
  const { kind, name } = subject
  const { value: plan, error, accepted, consent } = usePlan(subject, point)
  const flags = accepted.flatMap((each) => ['--accept-loss', each])
  const volume = [...state.volumes.values()].find(({ Name }) => kind === 'volume' && Name === name)
  const stack = volume?.Labels[STACK_LABEL]
  const run =
    plan &&
    (async () => {
      await call(`POST /${kind}s/:name/rewind`, { name, body: plan.Request })
      // The progress appears above the list.
      scrollTo(0, 0)
    })
  return html`
    <${ActionDialog} title=${`Return ${name} to ${target}`} verb="Go back" isDestructive words=${[...toRewindWords(subject, point), ...flags]} ...${{ run, onClose }}>
      <div class="preview plan">
        <${ErrorBox} error=${error} />
        ${consent}
        ${plan ? plan.Effects.map((effect) => html`<p>${effect}</p>`) : !error && html`<${Loading} />`}
        ${plan && stack && html`<p>The services keep their revision. To return them too, use the <a href=${href('stacks', stack, 'history')}>history of stack ${stack}</a>.</p>`}
        <${Warnings} warnings=${plan?.Warnings ?? []} />
      </div>
    <//>`
}

/** @param {Props & { volume: string }} props */
export function GiveUpDialog({ subject, volume, onClose }) {
  const run = () => change('POST /volumes/:name/cancel', { name: volume, body: {} })
  return html`
    <${ActionDialog} title=${`Stop ${subject.name} from going back`} verb="Give up" isDestructive words=${['volume', 'cancel', volume]} ...${{ run, onClose }}>
      <p>If the earlier data is already being written, it may stay incomplete. Go back to a point again in that case.</p>
    <//>`
}

/** @param {PointProps} props */
export function PreviewDialog({ state, subject, point, asOf, onClose }) {
  const taken = new Set(listStacks(state).map(({ ID }) => ID))
  const suggested = suggestName(subject.name, new Date(asOf), taken)
  const [form, bind] = useForm({ name: suggested, seconds: '86400' })
  const name = form.name.trim()
  const [allowed, setAllowed] = useState(
    /** @type {{ [key in keyof typeof ALLOWANCES]?: boolean }} */ ({}),
  )
  const isCreated = useRef(false)
  const close = () => {
    onClose()
    if (isCreated.current) location.hash = href('stacks', name)
  }
  const { password, keep, finish } = usePassword(close)
  const back = usePlan(subject, point)
  const Revision = back.value?.Revision
  const body = {
    DataFrom: subject.name,
    DataAtMs: Date.parse(asOf),
    ExpiresSeconds: Number(form.seconds),
    Revision,
    ...allowed,
  }
  const planned = useLoaded(
    async (signal) => {
      if (Revision === undefined || name === '') return undefined
      await afterTyping()
      return call('POST /stacks/:name/preview', { name, plan: true, body }, { signal })
    },
    [Revision, name, form.seconds, allowed],
  )
  const plan = planned.value
  const error = back.error || planned.error || plan?.Refusal || ''
  const run = async () => {
    keep((await call('POST /stacks/:name/preview', { name, body })).Password)
    isCreated.current = true
    notify('running', `Created the preview ${name}.`)
  }
  if (password)
    return html`<${PasswordDialog} stack=${name} password=${password} onClose=${close} />`
  const boxes = Object.entries(ALLOWANCES).map(([key, label]) => {
    const onValue = (/** @type {boolean} */ isOn) => setAllowed({ ...allowed, [key]: isOn })
    return html`<${Checkbox} label=${label} isOn=${Reflect.get(allowed, key) === true} onValue=${onValue} />`
  })
  return html`
    <${ActionDialog} title=${`Open a preview of ${subject.name}`} verb="Open the preview" run=${plan && run} onClose=${finish}>
      <p>The preview gets ${Revision && `revision ${Revision} and `}the newest data that can be copied, up to ${formatTime(asOf)}. It gets no routes, and later ones need a login. ${subject.name} stays as it is.</p>
      <${Field} label="Name" required ...${bind('name')} />
      <${SelectField} label="Expires after" options=${LIFETIMES} ...${bind('seconds')} />
      ${boxes}
      <div class="preview plan">
        <${ErrorBox} error=${error} />
        ${back.consent}
        ${plan ? plan.Notes?.map((note) => html`<p class="muted">${note}</p>`) : !error && name !== '' && html`<${Loading} />`}
        <${Warnings} warnings=${plan?.Warnings ?? []} />
      </div>
    <//>`
}

/** @param {PointProps} props */
export function CopyDialog({ state, subject, point, asOf, onClose }) {
  const Source = subject.name
  const taken = new Set([...state.volumes.values()].map(({ Name }) => Name))
  const [form, bind] = useForm({ name: suggestName(Source, new Date(asOf), taken) })
  const name = form.name.trim()
  const { value: plan, error } = usePlan(subject, point)
  const [source] = plan?.Request.Sources ?? []
  const run = async () => {
    const body = { Source, Checkpoint: source?.Checkpoint, Backup: source?.Backup }
    await change('POST /volumes/:name/restore', { name, body })
    location.hash = href('volumes', name)
  }
  return html`
    <${ActionDialog} title=${`Restore a copy of ${Source}`} verb="Restore" words=${['volume', 'restore', Source, '--at', point, '--as', name]} run=${source && run} onClose=${onClose}>
      <${ErrorBox} error=${error} />
      ${plan ? html`<p>The new volume gets the data of ${formatTime(plan.Request.AsOf)}. ${Source} and its tasks stay as they are.</p>` : !error && html`<${Loading} />`}
      <${Field} label="Name of the new volume" required ...${bind('name')} />
    <//>`
}
