/**
 * The detail screen for a node: its properties, resource usage, tasks, `tsswarm doctor` findings
 * and drain progress.
 */
import { useRef } from 'preact/hooks'
import { may } from '../data/caller.js'
import { doctor, findings } from '../data/doctor.js'
import { html } from '../html.js'
import { findNode, sortByName } from '../model/cluster-state.js'
import { formatBytes, plural } from '../model/format.js'
import { hasEnded, isPresent, roleOf, statusOfNode } from '../model/status.js'
import { Ago, Badge, Empty, ErrorBox, Heading } from '../widgets/basics.js'
import { Facts, labelTags, Section } from '../widgets/details.js'
import { LoadCharts } from '../widgets/load-charts.js'
import { table } from '../widgets/table.js'
import { DoctorButton } from './cluster.js'
import { NodeActions } from './node-actions.js'
import { NodeDisk } from './node-disk.js'
import { TaskTable } from './task-table.js'
import { VolumeSection } from './volume-table.js'

/** @import { ClusterState, Node, Task } from '../model/cluster-state.js' */

/** @type {Record<string, string>} */
const RESULT_TONES = { ok: 'running', warning: 'waiting', problem: 'failed', unknown: 'stopped' }

/** @param {{ state: ClusterState, name: string }} props */
export function NodeScreen({ state, name }) {
  const node = findNode(state, name)
  if (node === undefined)
    return html`<${Empty} title="There is no such node">It was removed, or you may not see it.<//>`
  const id = node.ID
  const tasks = [...state.tasks.values()].filter((task) => task.Node === id && isPresent(task))
  const live = tasks.filter((task) => !hasEnded(task))
  /** @param {'Cpus' | 'Memory'} kind */
  const reserved = (kind) => live.reduce((sum, task) => sum + (task[kind] ?? 0), 0)
  const volumes = sortByName(state.volumes).filter(({ Home, Standbys }) =>
    [Home, ...Standbys].some((place) => place?.NodeID === id),
  )
  const facts = [
    [
      'Address',
      html`<code>${node.Address}</code>${node.HoldsFloating && ', and the floating address'}`,
    ],
    ['Version', node.Version],
    ['Platform', node.Platform],
    ['Runtime', node.Runtime],
    ['Capacity', `${plural(node.Cpus, 'core')}, ${formatBytes(node.Memory)}`],
    ['Reserved', `${plural(reserved('Cpus'), 'core')}, ${formatBytes(reserved('Memory'))}`],
    ['ID', html`<code>${id}</code>`],
    ['Labels', labelTags(node.Labels)],
  ]
  return html`
    <${Heading} title=${node.Name} above=${html`<a href="#/nodes">Nodes</a>`} status=${statusOfNode(node)}
      summary=${html`${roleOf(node)} with ${plural(live.length, 'task')}, changed <${Ago} ms=${node.Updated} />`}>
      ${may('node:update') && html`<${NodeActions} state=${state} node=${node} tasks=${live} />`}
    <//>
    ${node.State === 'down' && html`<p class="box failed">This node is down: ${node.Message}</p>`}
    ${node.IsDiskFull && html`<p class="box failed">The disk is full, so no task can start here.</p>`}
    ${node.Warnings.map((warning) => html`<p class="box waiting">${warning}</p>`)}
    ${node.Availability === 'drain' && html`<${DrainProgress} state=${state} tasks=${live} />`}
    <${Facts} facts=${facts} />
    <${LoadCharts} kind="node" id=${id} />
    <${Section} title="Tasks"><${TaskTable} state=${state} tasks=${tasks} on="node" /><//>
    <${VolumeSection} state=${state} volumes=${volumes} />
    ${may('image:read') && may('volume:read') && html`<${NodeDisk} key=${id} nodeId=${id} />`}
    <${Findings} node=${node} />`
}

/** @param {{ state: ClusterState, tasks: Task[] }} props */
function DrainProgress({ state, tasks }) {
  const most = useRef(0)
  most.current = Math.max(most.current, tasks.length)
  const isDone = tasks.length === 0
  const services = new Set(tasks.map(({ Service }) => Service))
  const waits = [...state.tasks.values()]
    .filter(({ Service, State, Err }) => services.has(Service) && State === 'pending' && Err)
    .map(({ Service, Err }) => `${state.services.get(Service)?.Name}: ${Err}`)
  return html`
    <section class="card rollout" aria-label="Drain">
      <div class="row" role="status">
        <${Badge} tone=${isDone ? 'running' : 'starting'} word=${isDone ? 'drained' : 'draining'} />
        <strong>${isDone ? 'All tasks have left this node.' : `${plural(tasks.length, 'task')} left`}</strong>
      </div>
      <span class="bar"><i class=${isDone ? 'running' : 'starting'} style=${{ width: `${100 - (100 * tasks.length) / (most.current || 1)}%` }} /></span>
      ${[...new Set(waits)].map((wait) => html`<p class="box waiting">${wait}</p>`)}
    </section>`
}

/** @param {{ node: Node }} props */
function Findings({ node }) {
  const rows = findings.value
    .filter(({ Node, Check }) => Node === node.ID && Check !== 'services' && Check !== 'volumes')
    .map((finding, at) => ({ ...finding, ID: String(at) }))
  return html`
    <${Section} title="Doctor" tools=${html`<${DoctorButton} />`}>
      <${ErrorBox} error=${doctor.value.error} />
      ${
        rows.length === 0
          ? html`<p class="card none muted">The doctor checks the kernel, firewall, clock, disk and network of each node.</p>`
          : table({
              label: 'Findings',
              rows,
              columns: [
                { title: 'Check', width: 12, show: ({ Check }) => Check },
                {
                  title: 'Result',
                  width: 12,
                  show: ({ Result }) =>
                    html`<${Badge} tone=${RESULT_TONES[Result]} word=${Result} />`,
                },
                {
                  title: 'Finding',
                  show: ({ Message, Advice }) => html`${Message}<p class="muted">${Advice}</p>`,
                },
              ],
            })
      }
    <//>`
}
