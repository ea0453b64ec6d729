/**
 * The dashboard's home screen: current problems, a few totals, what a lost host would cost
 * (`protection.js`), and which node runs which tasks (`node-map.js`).
 */
import { may } from '../data/caller.js'
import { doctor, runDoctor } from '../data/doctor.js'
import { usage } from '../data/usage.js'
import { html } from '../html.js'
import { isJob, nameOfNode } from '../model/cluster-state.js'
import { formatBytes, plural } from '../model/format.js'
import { isPresent, statusOfNode, statusOfService, statusOfTask } from '../model/status.js'
import { Ago, ErrorBox, Heading } from '../widgets/basics.js'
import { lazy } from '../widgets/loading.js'
import { TaskBar } from '../widgets/task-bar.js'
import { NodeMap } from './node-map.js'
import { Problems } from './problems.js'

/** @import { ClusterState } from '../model/cluster-state.js' */
/** @import { Tone } from '../model/status.js' */

const Protection = lazy(async () => (await import('./protection.js')).Protection)

/** @param {{ state: ClusterState }} props */
export function ClusterScreen({ state }) {
  return html`
    <${Heading} title="Cluster" summary=${`Live from manager ${nameOfNode(state, state.manager)}`}>
      <${DoctorButton} />
    <//>
    <${ErrorBox} error=${doctor.value.error} />
    <${Problems} />
    <${Totals} state=${state} />
    <${Backups} state=${state} />
    ${may('service:read') && html`<${Protection} state=${state} />`}
    <${NodeMap} state=${state} />`
}

export function DoctorButton() {
  const { isRunning } = doctor.value
  if (!may('node:read')) return undefined
  return html`<button title="tsswarm doctor" aria-disabled=${isRunning} onClick=${isRunning ? undefined : runDoctor}>
    ${isRunning ? 'Doctor is checking…' : 'Run doctor'}
  </button>`
}

/** @param {{ state: ClusterState }} props */
function Backups({ state }) {
  const [backups] = state.backups.values()
  if (backups === undefined) return undefined
  const { Repository, BackedUp, IsRunning } = backups
  return html`<p class="muted">
    Last backup of the swarm to ${Repository}: ${BackedUp > 0 ? html`<${Ago} ms=${BackedUp} />` : 'none yet'}.${IsRunning && ' A backup is under way.'}
  </p>`
}

/** @param {{ state: ClusterState }} props */
function Totals({ state }) {
  const nodes = [...state.nodes.values()]
  const services = [...state.services.values()].filter((service) => !isJob(service))
  const tasks = [...state.tasks.values()].filter(isPresent)
  const ready = nodes.filter(({ State }) => State === 'ready')
  const used = ready.flatMap(({ ID }) => usage.value.Nodes[ID] ?? [])
  /** @type {(numbers: number[]) => number} */
  const sum = (numbers) => numbers.reduce((a, b) => a + b, 0)
  /** @param {number} cores */
  const formatCapacity = (cores) => plural(cores, 'core')
  const taskTones = tasks.map((task) => statusOfTask(task, state.nodes.get(task.Node)).tone)
  return html`
    <div class="totals">
      <${Count} label="Nodes ready" count=${ready.length} tones=${nodes.map((node) => statusOfNode(node).tone)} />
      <${Count} label="Services up" count=${services.filter(({ Running, Desired }) => Running >= Desired).length}
        tones=${services.map((service) => statusOfService(service).tone)} />
      <${Count} label="Tasks running" count=${taskTones.filter((tone) => tone === 'running').length} tones=${taskTones} />
      <${Load} label="CPU" format=${formatCapacity} total=${sum(ready.map(({ Cpus }) => Cpus))}
        used=${used.length > 0 ? sum(used.map(({ Cpu }) => Cpu)) : undefined} />
      <${Load} label="Memory" format=${formatBytes} total=${sum(ready.map(({ Memory }) => Memory))}
        used=${used.length > 0 ? sum(used.map(({ Memory }) => Memory)) : undefined} />
    </div>`
}

/** @param {{ label: string, count: number, tones: Tone[] }} props */
function Count({ label, count, tones }) {
  return html`
    <div class="card">
      <span class="muted">${label}</span>
      <p><strong>${count.toLocaleString('en')}</strong> of ${tones.length.toLocaleString('en')}</p>
      <${TaskBar} tones=${tones} />
    </div>`
}

/** @param {{ label: string, used: number | undefined, total: number, format: (amount: number) => string }} props */
function Load({ label, used, total, format }) {
  const percent = (100 * (used ?? 0)) / (total || 1)
  return html`
    <div class="card">
      <span class="muted">${label}</span>
      <p><strong>${used === undefined ? '–' : `${Math.round(percent)}%`}</strong> of ${format(total)}</p>
      <span class="bar"><i style=${{ width: `${percent}%` }} /></span>
    </div>`
}
