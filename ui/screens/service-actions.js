/**
 * The buttons that change a service. Each opens a dialog that previews the change before it is
 * applied.
 */
import { useState } from 'preact/hooks'
import { call, send } from '../data/api.js'
import { may } from '../data/caller.js'
import { pinImage, readService, rollBackService, writeService } from '../data/services.js'
import { html } from '../html.js'
import { isJob, pathOf } from '../model/cluster-state.js'
import { plural, shortImage } from '../model/format.js'
import { editEnv } from '../model/settings.js'
import { href } from '../router.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { Field } from '../widgets/fields.js'
import { notify } from '../widgets/notices.js'
import { Preview, ServicePlan } from '../widgets/plan.js'

/** @import { Spec, Stored } from '../data/services.js' */
/** @import { Service } from '../model/cluster-state.js' */
/** @typedef {{ service: Service, onClose: () => void }} DialogProps */

/** @param {{ service: Service }} props */
export function ServiceActions({ service }) {
  const { Labels, Mode, PreviousImage, Rollout, Canary } = service
  /** @type {(label: string, dialog: unknown, look?: string) => unknown} */
  const button = (label, dialog, look) =>
    html`<${DialogButton} key=${label} ...${{ label, dialog, look, service }} />`
  const isPaused = Rollout?.State.endsWith('paused')
  // A canary has its own buttons (`canary.js`).
  const isUnfinished = Rollout?.Completed === 0 && (isPaused || !Canary)
  return [
    may('service:update', Labels) && [
      isUnfinished && button(isPaused ? 'Resume rollout' : 'Pause rollout', PauseDialog),
      PreviousImage !== '' && !isJob(service) && !Canary && button('Roll back', RollbackDialog),
      Mode === 'replicated' && !service.Autoscaling && button('Scale', ScaleDialog),
      !service.Schedule && button(isJob(service) ? 'Run again' : 'Restart', RestartDialog),
      button('Update', UpdateDialog, 'primary'),
    ],
    may('service:delete', Labels) && button('Remove', RemoveDialog, 'risky'),
  ]
}

/**
 * A dialog that updates a service's spec. Edits are based on the spec as it was when the dialog
 * opened. This lets the server detect a conflict if another user changes the same setting in the
 * meantime.
 * @param {object} props
 * @param {Service} props.service
 * @param {string} props.verb
 * @param {string[]} props.words
 * @param {(stored: Stored) => Spec} props.edit
 * @param {() => void} props.onClose
 * @param {unknown} props.children
 */
export function SpecDialog({ service, verb, words, edit, onClose, children }) {
  const [reading] = useState(() => readService(service.ID))
  const toPlan = async () => ({ ID: service.ID, Spec: edit(await reading) })
  const run = async () => {
    const stored = await reading
    const edited = edit(stored)
    const imageOf = (/** @type {Spec} */ spec) => spec.TaskTemplate.ContainerSpec.Image
    const pinned = imageOf(edited) === imageOf(stored.Spec) ? undefined : await pinImage(edited)
    const warnings = await writeService(stored, pinned?.spec ?? edited)
    for (const warning of [pinned?.warning, ...warnings]) if (warning) notify('waiting', warning)
  }
  return html`
    <${ActionDialog} title=${`${verb} ${service.Name}`} ...${{ verb, words, run, onClose }}>
      ${children}
      <${ServicePlan} words=${words} request=${toPlan} />
    <//>`
}

/** @param {DialogProps} props */
function ScaleDialog(props) {
  const [replicas, setReplicas] = useState(String(props.service.Desired))
  /** @param {Stored} stored */
  const edit = ({ Spec }) => ({ ...Spec, Mode: { Replicated: { Replicas: Number(replicas) } } })
  return html`
    <${SpecDialog} ...${props} verb="Scale" edit=${edit} words=${['service', 'scale', `${props.service.Name}=${replicas}`]}>
      <${Field} label="Replicas" type="number" min="0" required value=${replicas} onValue=${setReplicas} />
    <//>`
}

/** @param {DialogProps} props */
function UpdateDialog(props) {
  const present = shortImage(props.service.Image)
  const [image, setImage] = useState(present)
  const [addedText, setAdded] = useState('')
  const [removedText, setRemoved] = useState('')
  const added = addedText.split('\n').filter((line) => line.trim() !== '')
  const removed = removedText.split(/[\s,]+/).filter(Boolean)
  // If the form is submitted unchanged, resolve the image's tag again. This deploys the new image
  // if the tag now points to another digest.
  const hasImage = image.trim() !== present || added.length + removed.length === 0
  /** @param {Stored} stored */
  const edit = ({ Spec }) => {
    const { ContainerSpec: old } = Spec.TaskTemplate
    const Env = editEnv(old.Env ?? [], added, removed)
    const ContainerSpec = { ...old, Image: hasImage ? image.trim() : old.Image, Env }
    return { ...Spec, TaskTemplate: { ...Spec.TaskTemplate, ContainerSpec } }
  }
  const words = [
    ...['service', 'update', ...(hasImage ? ['--image', image.trim()] : [])],
    ...added.flatMap((entry) => ['--env-add', entry]),
    ...removed.flatMap((name) => ['--env-rm', name]),
    props.service.Name,
  ]
  return html`
    <${SpecDialog} ...${props} verb="Update" edit=${edit} words=${words}>
      <${Field} label="Image" required value=${image} onValue=${setImage} />
      <${Field} label="Set variables" hint="one NAME=value per line" rows=${2} value=${addedText} onValue=${setAdded} />
      <${Field} label="Remove variables" hint="their names" value=${removedText} onValue=${setRemoved} />
    <//>`
}

/** @param {DialogProps} props */
function RestartDialog(props) {
  /** @param {Stored} stored */
  const edit = ({ Spec }) => {
    const ForceUpdate = (Spec.TaskTemplate.ForceUpdate ?? 0) + 1
    return { ...Spec, TaskTemplate: { ...Spec.TaskTemplate, ForceUpdate } }
  }
  const verb = isJob(props.service) ? 'Run' : 'Restart'
  return html`<${SpecDialog} ...${props} verb=${verb} edit=${edit} words=${['service', 'update', '--force', props.service.Name]} />`
}

/** Without a `revision`, it restores the last version that worked. @param {DialogProps & { revision?: number }} props */
export function RollbackDialog({ service: { ID, Name }, revision = 0, onClose }) {
  const [reading] = useState(() => readService(ID))
  /** @param {AbortSignal} signal */
  const plan = async (signal) => {
    await reading
    return call('POST /services/:id/rollback/plan', { id: ID, revision }, { signal })
  }
  const run = async () => {
    for (const warning of await rollBackService(await reading, revision)) notify('waiting', warning)
  }
  const title = revision ? `Roll ${Name} back to revision ${revision}` : `Roll back ${Name}`
  const words = ['service', 'rollback', ...(revision ? ['--revision', String(revision)] : []), Name]
  return html`
    <${ActionDialog} verb="Roll back" ...${{ title, words, run, onClose }}>
      <${Preview} load=${plan} inputs=${[]} />
    <//>`
}

/** @param {DialogProps} props */
function PauseDialog({ service: { ID, Name, Rollout }, onClose }) {
  const isPaused = Rollout?.State.endsWith('paused')
  const verb = isPaused ? 'Resume' : 'Pause'
  const action = isPaused ? 'resume' : 'pause'
  const run = () => call(`POST /services/:id/${action}`, { id: ID })
  return html`
    <${ActionDialog} title=${`${verb} the rollout of ${Name}`} words=${['service', action, Name]} ...${{ verb, run, onClose }}>
      <p>${isPaused ? 'The remaining old tasks will be replaced.' : 'No further task will be replaced until you resume, roll back or update the service.'}</p>
    <//>`
}

/** @param {DialogProps} props */
function RemoveDialog({ service, onClose }) {
  const run = async () => {
    await send(`DELETE /services/${service.ID}`)
    notify('running', `Removed ${service.Name}.`)
    location.hash = href(...pathOf(service).slice(0, 1))
  }
  return html`
    <${ActionDialog} title=${`Remove ${service.Name}`} verb="Remove" isDestructive words=${['service', 'rm', service.Name]} ...${{ run, onClose }}>
      <p>This stops ${plural(service.Running, 'running task')} and deletes the logs. It cannot be undone.</p>
    <//>`
}
