/** The detail screen for a service or job, with tabs for its tasks, logs, terminal and settings. */

import { may } from '../data/caller.js'
import { html } from '../html.js'
import { isJob, nameOfNode, pathOf, sortByName, stackOf } from '../model/cluster-state.js'
import { shortImage } from '../model/format.js'
import { countOfService, isPresent, statusOfService } from '../model/status.js'
import { href, readQuery } from '../router.js'
import { Ago, Command, Empty, Heading, Loading } from '../widgets/basics.js'
import { Facts, labelTags, portLinks, Section, Tabs } from '../widgets/details.js'
import { QueryCheckbox } from '../widgets/fields.js'
import { LoadCharts } from '../widgets/load-charts.js'
import { lazy } from '../widgets/loading.js'
import { Autoscaling } from './autoscaling.js'
import { Canary } from './canary.js'
import { FollowedTag } from './followed-tag.js'
import { listProblems, ProblemBoxes } from './problems.js'
import { RecentErrors } from './recent-errors.js'
import { Rollout } from './rollout.js'
import { RouteSection } from './routes.js'
import { Schedule } from './schedule.js'
import { ServiceActions } from './service-actions.js'
import { TaskTable } from './task-table.js'
import { VolumeSection } from './volume-table.js'

/** @import { ClusterState, Service, Task } from '../model/cluster-state.js' */
/** @typedef {{ state: ClusterState, service: Service, tasks: Task[] }} TabProps */

const TABS = new Map([
  ['logs', lazy(async () => (await import('./logs.js')).LogsTab)],
  ['terminal', lazy(async () => (await import('./terminal.js')).TerminalTab)],
  ['history', lazy(async () => (await import('./history.js')).ServiceHistoryTab)],
  ['settings', lazy(async () => (await import('./service-settings.js')).SettingsTab)],
])

const LogSearch = lazy(async () => (await import('./logs.js')).LogSearch)

/** @param {{ state: ClusterState, name: string, tab: string }} props */
export function ServiceScreen({ state, name, tab }) {
  const service = [...state.services.values()].find(({ Name }) => Name === name)
  if (service === undefined && tab === 'logs')
    return html`
      <${Heading} title=${name} above=${html`<a href="#/services">Services</a>`} summary="There is no such service, but the nodes may still keep its logs." />
      <${LogSearch} kind="service" ...${{ state, name }} />`
  if (service === undefined)
    return html`<${Empty} title=${`There is no service ${name}`}>It was removed, or you may not see it. The nodes may still keep <a href=${href('services', name, 'logs')}>its logs</a>.<//>`
  const tasks = [...state.tasks.values()].filter((task) => task.Service === service.ID)
  const [section = ''] = pathOf(service)
  const stack = stackOf(service)
  const above = html`<a href=${href(section)}>${isJob(service) ? 'Jobs' : 'Services'}</a>${stack && html` · stack <a href=${href('stacks', stack)}>${stack}</a>`}`
  const audit =
    may('audit:read') &&
    html` · <a href=${`${href('events', 'audit')}?find=${encodeURIComponent(stack || name)}`}>who changed it</a>`
  const tabs = [
    ['', 'Overview'],
    may('service:logs', service.Labels) && ['logs', 'Logs'],
    may('container:exec', service.Labels) && ['terminal', 'Terminal'],
    ['settings', 'Settings'],
    ['history', 'History'],
  ]
  return html`
    <${Heading} title=${name} above=${above} status=${statusOfService(service)}
      summary=${html`${countOfService(service)}, updated <${Ago} ms=${service.Updated} />${audit}`}>
      <${ServiceActions} service=${service} />
    <//>
    <${Tabs} path=${pathOf(service)} current=${tab} tabs=${tabs} />
    ${
      state.history === name
        ? html`<${TABS.get(tab) ?? Overview} key=${service.ID} ...${{ state, service, tasks }} />`
        : html`<${Loading} />`
    }`
}

/** @param {TabProps} props */
function Overview({ state, service, tasks }) {
  const isOver = isJob(service) || !tasks.some(isPresent)
  const hasHistory = isOver || readQuery('ended') !== ''
  const { tone } = statusOfService(service)
  const problems = listProblems(
    ({ Subject, Check }) => Subject.ID === service.ID && Check !== 'ports',
  )
  const isAiling =
    (tone === 'failed' || tone === 'waiting') && !service.Schedule && !problems[0] && service.Err
  return html`
    <${ProblemBoxes} problems=${problems} />
    ${isAiling && html`<p class="box ${tone}"><strong>${tone === 'failed' ? 'Why it is not running:' : 'Last error:'}</strong> ${service.Err?.Text}</p>`}
    ${service.ClosedPorts.map(({ Node, Warning }) => html`<p class="box failed">On <a href=${href('nodes', Node)}>${nameOfNode(state, Node)}</a>, ${Warning}</p>`)}
    <${Facts} facts=${listFacts(state, service)} />
    ${service.Canary ? html`<${Canary} service=${service} canary=${service.Canary} />` : html`<${Rollout} ...${{ state, service, tasks }} />`}
    ${service.Tag && html`<${FollowedTag} service=${service} tag=${service.Tag} />`}
    ${service.Schedule && html`<${Schedule} service=${service} schedule=${service.Schedule} />`}
    <${RouteSection} state=${state} service=${service} />
    <${Forward} service=${service} />
    <${RecentErrors} ...${{ state, service, tasks }} />
    <${Section} title="Tasks" tools=${!isOver && html`<${QueryCheckbox} name="ended" label="Show ended tasks" />`}>
      <${TaskTable} state=${state} tasks=${hasHistory ? tasks : tasks.filter(isPresent)} on="service" />
    <//>
    <${Autoscaling} service=${service} />
    <${VolumeSection} state=${state} volumes=${sortByName(state.volumes).filter(({ Users }) => Users.some(({ ServiceID }) => ServiceID === service.ID))} />
    <${LoadCharts} kind="service" id=${service.ID} />`
}

/** @param {{ service: Service }} props */
function Forward({ service }) {
  if (service.Running === 0 || isJob(service) || !may('container:exec', service.Labels)) return
  const port =
    service.ExposedPort ?? service.Ports.find(({ Protocol }) => Protocol === 'tcp')?.Target
  // Only root can open the first 1,024 ports on Linux.
  const ports = port === undefined ? 'PORT' : port < 1_024 ? `${port + 8_000}:${port}` : `${port}`
  return html`
    <${Section} title="Connect from your computer">
      <${Command} words=${['service', 'forward', service.Name, ports]} />
    <//>`
}

/** @param {ClusterState} state @param {Service} service */
function listFacts(state, service) {
  /** @type {(kind: string, names: readonly string[]) => unknown} */
  const links = (kind, names) =>
    names.map(
      (name) =>
        html`<a class="tag" href=${`${href('resources', kind)}?find=${encodeURIComponent(name)}`}>${name}</a>`,
    )
  const networks = service.Networks.map((id) => state.networks.get(id)?.Name ?? id)
  const labels = Object.entries(service.Labels).filter(
    ([key]) => !key.startsWith('com.docker.stack.'),
  )
  return [
    ['Image', html`<code title=${service.Image}>${shortImage(service.Image)}</code>`],
    ['Mode', service.Mode],
    ['Ports', portLinks(state, service)],
    ['Networks', links('networks', networks)],
    ['May reach', service.Reach.join(', ')],
    ['Secrets', links('secrets', service.Secrets)],
    ['Configs', links('configs', service.Configs)],
    ['Volumes', links('volumes', service.Volumes)],
    ['Labels', labelTags(Object.fromEntries(labels))],
  ]
}
