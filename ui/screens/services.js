/** The lists of services and of jobs. */
import { may } from '../data/caller.js'
import { usage } from '../data/usage.js'
import { html } from '../html.js'
import { isJob, sortByName, stackOf } from '../model/cluster-state.js'
import { formatBytes, formatCores, plural, shortImage } from '../model/format.js'
import { statusOfService } from '../model/status.js'
import { href } from '../router.js'
import { Empty, Heading } from '../widgets/basics.js'
import { portLinks, serviceLink } from '../widgets/details.js'
import { DialogButton } from '../widgets/dialog.js'
import { table } from '../widgets/table.js'
import { NewServiceDialog } from './new-service.js'

/** @import { ClusterState, Service } from '../model/cluster-state.js' */
/** @import { Column } from '../widgets/table.js' */

/** @type {Column<Service>[]} */
const FIRST_COLUMNS = [
  { title: 'Name', value: ({ Name }) => Name, show: serviceLink },
  { title: 'State', width: 13, status: statusOfService },
  { title: 'Tasks', width: 10, value: countDone, show: showCount },
  {
    title: 'Image',
    value: ({ Image }) => shortImage(Image),
    show: ({ Image }) => html`<code title=${Image}>${shortImage(Image)}</code>`,
  },
]
/** @type {Column<Service>} */
const UPDATED = { title: 'Updated', width: 10, timeMs: ({ Updated }) => Updated }

/** @param {{ state: ClusterState }} props */
export function ServicesScreen({ state }) {
  const services = sortByName(state.services).filter((service) => !isJob(service))
  // Check whether the user may create a service with no labels, because the dialog sets none. This
  // hides the button from users whose token is restricted to certain stacks or labels.
  const mayCreate = may('service:create', {})
  return html`
    <${Heading} title="Services" summary=${plural(services.length, 'service')}>
      ${mayCreate && html`<${DialogButton} label="New service" look="primary" dialog=${NewServiceDialog} />`}
    <//>
    ${
      services.length > 0
        ? serviceTable(state, services)
        : html`<${Empty} title="No services" words=${['service', 'create', '--name', 'web', 'nginx:alpine']}>A service keeps a number of containers running.<//>`
    }`
}

/** @param {ClusterState} state @param {Service[]} rows */
export function serviceTable(state, rows) {
  const used = usage.value.Services
  /** @type {(title: string, kind: 'Cpu' | 'Memory', format: (amount: number) => string) => Column<Service>} */
  const load = (title, kind, format) => ({
    title,
    width: 9,
    value: ({ ID }) => used[ID]?.[kind] ?? 0,
    show: ({ ID }) => used[ID] && html`<span class="number">${format(used[ID][kind])}</span>`,
  })
  return table({
    label: 'Services',
    rows,
    hasFilter: true,
    columns: [
      ...FIRST_COLUMNS,
      {
        title: 'Ports',
        width: 12,
        show: (service) => service.Ports.length > 0 && portLinks(state, service),
      },
      load('CPU', 'Cpu', formatCores),
      load('Memory', 'Memory', formatBytes),
      UPDATED,
    ],
  })
}

/** @param {{ state: ClusterState }} props */
export function JobsScreen({ state }) {
  const rows = sortByName(state.services).filter(isJob)
  /** @type {Column<Service>[]} */
  const columns = [
    ...FIRST_COLUMNS,
    {
      title: 'Stack',
      width: 10,
      value: stackOf,
      show: (job) =>
        stackOf(job) && html`<a href=${href('stacks', stackOf(job))}>${stackOf(job)}</a>`,
    },
    { title: 'Last error', value: ({ Err }) => Err?.Text ?? '' },
    UPDATED,
  ]
  return html`
    <${Heading} title="Jobs" summary=${plural(rows.length, 'job')} />
    ${
      rows.length > 0
        ? table({ label: 'Jobs', rows, columns, hasFilter: true })
        : html`<${Empty} title="No jobs" words=${['service', 'create', '--mode', 'replicated-job', '--name', 'hello', 'alpine', 'echo', 'hello']}>A job runs its tasks until they have completed.<//>`
    }`
}

/** @param {Service} service */
function countDone(service) {
  return isJob(service) ? service.Completed : service.Running
}

/** @param {Service} service */
function showCount(service) {
  if (service.Schedule)
    return html`<span class="muted">at</span> <code title=${service.Schedule.Cron}>${service.Schedule.Cron}</code>`
  return html`<span class="number">${countDone(service)}/${service.Desired}</span>${service.Mode.startsWith('global') && html` <span class="muted">global</span>`}`
}
