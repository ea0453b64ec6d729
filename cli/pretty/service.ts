/**
 * Formats the output of `tsswarm service inspect --pretty`, with the fields in Docker's order.
 * Networks are shown by name.
 */

import { formatBytes, formatDuration } from '../../lib/amount.ts'
import {
  at,
  flagAt,
  type Json,
  labelsAt,
  listAt,
  numberAt,
  objectAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import type { LoginJson } from '../../rules/api/logins.ts'
import type { AutoscalingJson } from '../../rules/api/overview.ts'
import {
  type CanaryJson,
  type DeclarationJson,
  extensionsOf,
  type TemplateExtensions,
} from '../../rules/docker/extensions.ts'
import { listFollowedTagLines } from '../follow/tag-lines.ts'
import { scheduleLines } from '../schedule/status.ts'
import { formatLines, type Line, labelLines } from './lines.ts'
import { listSettingLines } from './volume-settings.ts'

/** Formats the service as text. `networks` maps network IDs to names. */
export function formatService(service: Json, networks: ReadonlyMap<string, string>): string {
  const spec = at(service, 'Spec')
  const task = at(spec, 'TaskTemplate')
  const own = extensionsOf<'service'>(service)
  const template = own.Spec?.TaskTemplate ?? {}
  return formatLines([
    ['ID', textAt(service, 'ID')],
    ['Name', textAt(spec, 'Name')],
    ['Labels', labelLines(labelsAt(spec, 'Labels'))],
    ...modeLines(at(spec, 'Mode')),
    ['Autoscaling', autoscalingLines(own.Autoscaling)],
    ['Schedule', scheduleLines(service)],
    ['UpdateStatus', updateStatusLines(at(service, 'UpdateStatus'))],
    ['Canary', canaryLines(own.Canary)],
    ['Following', listFollowedTagLines(service)],
    ['Placement', placementLines(at(task, 'Placement'), template)],
    ['Max Unavailable', countAt(own.Spec?.DisruptionBudget?.MaxUnavailable)],
    ['UpdateConfig', updateConfigLines(at(spec, 'UpdateConfig'), 'Update order')],
    ['RollbackConfig', updateConfigLines(at(spec, 'RollbackConfig'), 'Rollback order')],
    ['ContainerSpec', containerLines(at(task, 'ContainerSpec'))],
    ['Registry Login', loginLines(own.RegistryLogin)],
    ['SysCtls', labelLines(labelsAt(task, 'ContainerSpec', 'Sysctls'))],
    ['Ulimits', listAt(task, 'ContainerSpec', 'Ulimits').map(ulimitLine)],
    ['Mounts', mountLines(listAt(task, 'ContainerSpec', 'Mounts'))],
    ['Volumes', own.Spec?.Volumes?.map(volumeLine) ?? []],
    ['Configs', fileLines(task, 'Config')],
    ['Secrets', fileLines(task, 'Secret')],
    [
      'Log Driver',
      [
        ['Name', textAt(task, 'LogDriver', 'Name')],
        ['LogOpts', labelLines(labelsAt(task, 'LogDriver', 'Options'))],
      ],
    ],
    ['Resources', resourceLines(at(task, 'Resources'))],
    ['RestartPolicy', restartLines(at(task, 'RestartPolicy'), template)],
    ['Disconnect', disconnectLines(template)],
    [
      'Networks',
      listAt(task, 'Networks')
        .map((network) => textAt(network, 'Target'))
        .map((id) => networks.get(id) ?? id)
        .join(' '),
    ],
    ['Endpoint Mode', textAt(spec, 'EndpointSpec', 'Mode')],
    ['Ports', listAt(service, 'Endpoint', 'Ports').map((port) => portLine(port, service))],
    ['Healthcheck', healthLines(at(task, 'ContainerSpec', 'Healthcheck'))],
  ])
}

function modeLines(mode: Json): readonly Line[] {
  const [name = 'Replicated'] = Object.keys(objectAt(mode))
  const numbers = [
    ['Replicas', at(mode, 'Replicated', 'Replicas')],
    ['Max Concurrent', at(mode, 'ReplicatedJob', 'MaxConcurrent')],
    ['Total Completions', at(mode, 'ReplicatedJob', 'TotalCompletions')],
  ] as const
  return [
    ['Service Mode', name],
    ...numbers.map(
      ([label, value]): Line => [label, value === undefined ? '' : String(numberAt(value))],
    ),
  ]
}

function autoscalingLines(status: AutoscalingJson | undefined): readonly Line[] {
  if (status === undefined) return []
  return [
    ['Tasks', `${status.Min} to ${status.Max}`],
    ['Targets', status.Targets],
    ['Shrinks After', formatDuration(status.ShrinkAfter)],
    ['Message', status.Message],
    ...status.Decisions.map(({ At, Message }): Line => [At, Message]),
  ]
}

function updateStatusLines(status: Json): readonly Line[] {
  return [
    ['State', textAt(status, 'State')],
    ['Started', textAt(status, 'StartedAt')],
    ['Completed', textAt(status, 'CompletedAt')],
    ['Message', textAt(status, 'Message')],
  ]
}

function canaryLines(canary: CanaryJson | undefined): readonly Line[] {
  if (canary === undefined) return []
  return [
    ['Share', `${canary.Percent}%`],
    ['Tasks', countAt(canary.Tasks)],
    ['Promotion', canary.Promote],
    ['Observation', canary.Observe ? formatDuration(canary.Observe) : ''],
    ['Requests', countAt(canary.Requests)],
  ]
}

function placementLines(placement: Json, { Placement }: TemplateExtensions): readonly Line[] {
  const { Strategy = '', Rebalance, Affinities = [] } = Placement ?? {}
  const servicesOf = (isAnti: boolean): string =>
    Affinities.filter(({ Anti = false }) => Anti === isAnti)
      .map(({ Service }) => Service)
      .join(', ')
  const preferences = listAt(placement, 'Preferences').map((item) =>
    textAt(item, 'Spread', 'SpreadDescriptor'),
  )
  return [
    ['Constraints', textsAt(placement, 'Constraints').join(', ')],
    ['Preferences', preferences.map((item) => `spread=${item}`).join(', ')],
    ['Max Replicas Per Node', countAt(placement, 'MaxReplicas')],
    ['Strategy', Strategy],
    ['Rebalance', Rebalance ? 'true' : ''],
    ['Beside', servicesOf(false)],
    ['Never Beside', servicesOf(true)],
  ]
}

function updateConfigLines(update: Json, orderLabel: string): readonly Line[] {
  if (update === undefined) return []
  return [
    ['Parallelism', String(numberAt(update, 'Parallelism'))],
    ['Delay', durationAt(update, 'Delay')],
    ['On failure', textAt(update, 'FailureAction')],
    ['Monitoring Period', durationAt(update, 'Monitor')],
    ['Max failure ratio', String(numberAt(update, 'MaxFailureRatio'))],
    [orderLabel, textAt(update, 'Order')],
  ]
}

function loginLines(login: LoginJson | undefined): readonly Line[] {
  const keys = ['Registry', 'Stack', 'Username', 'Helper', 'Error'] as const
  return keys.map((key) => [key, login?.[key] ?? ''])
}

function containerLines(container: Json): readonly Line[] {
  const { Privileged, Devices = [], Reach = [] } = extensionsOf<'container'>(container)
  return [
    ['Image', textAt(container, 'Image')],
    ['Command', textsAt(container, 'Command').join(' ')],
    ['Args', textsAt(container, 'Args').join(' ')],
    ['Env', textsAt(container, 'Env').join(' ')],
    ['Dir', textAt(container, 'Dir')],
    ['User', textAt(container, 'User')],
    ['Hostname', textAt(container, 'Hostname')],
    ['Read Only', flagAt(container, 'ReadOnly') ? 'true' : ''],
    ['Init', flagAt(container, 'Init') ? 'true' : ''],
    ['Privileged', Privileged ? 'true' : ''],
    ['Devices', Devices.map((device) => device.PathOnHost).join(', ')],
    ['Stop Signal', textAt(container, 'StopSignal')],
    ['Stop Grace Period', durationAt(container, 'StopGracePeriod')],
    ['Groups', textsAt(container, 'Groups').join(' ')],
    ['Reach', Reach.join(', ')],
    ['Hosts', textsAt(container, 'Hosts').join(', ')],
    ['Capabilities Added', textsAt(container, 'CapabilityAdd').join(', ')],
    ['Capabilities Dropped', textsAt(container, 'CapabilityDrop').join(', ')],
  ]
}

function ulimitLine(limit: Json): Line {
  return [textAt(limit, 'Name'), `${numberAt(limit, 'Soft')}:${numberAt(limit, 'Hard')}`]
}

function mountLines(mounts: readonly Json[]): readonly Line[] {
  return mounts.map((mount) => [
    textAt(mount, 'Target'),
    [
      ['Source', textAt(mount, 'Source')],
      ['ReadOnly', String(flagAt(mount, 'ReadOnly'))],
      ['Type', textAt(mount, 'Type')],
    ],
  ])
}

function volumeLine({ Source = '', External, Settings = {} }: DeclarationJson): Line {
  return [Source, [['External', External ? 'true' : ''], ...listSettingLines(Settings)]]
}

function fileLines(task: Json, kind: 'Secret' | 'Config'): readonly Line[] {
  return listAt(task, 'ContainerSpec', `${kind}s`).map((item) => [
    textAt(item, 'File', 'Name'),
    textAt(item, `${kind}Name`),
  ])
}

function resourceLines(resources: Json): readonly Line[] {
  return [
    ['Reservations', amountLines(at(resources, 'Reservations'))],
    ['Limits', amountLines(at(resources, 'Limits'))],
  ]
}

function amountLines(amount: Json): readonly Line[] {
  const cpus = numberAt(amount, 'NanoCPUs')
  const memory = numberAt(amount, 'MemoryBytes')
  return [
    ['CPU', cpus === 0 ? '' : String(cpus / 1e9)],
    ['Memory', memory === 0 ? '' : formatBytes(memory)],
    ['Pids', countAt(amount, 'Pids')],
    ['Generic', listAt(amount, 'GenericResources').map(genericLine).join(', ')],
  ]
}

function genericLine(resource: Json): string {
  const spec = at(resource, 'DiscreteResourceSpec')
  return `${textAt(spec, 'Kind')}=${numberAt(spec, 'Value')}`
}

function restartLines(restart: Json, { RestartPolicy }: TemplateExtensions): readonly Line[] {
  return [
    ['Condition', textAt(restart, 'Condition')],
    ['Delay', durationAt(restart, 'Delay')],
    ['Max attempts', countAt(restart, 'MaxAttempts')],
    ['Window', durationAt(restart, 'Window')],
    ['Max delay', durationAt(RestartPolicy?.MaxDelay)],
  ]
}

function disconnectLines({ Disconnect }: TemplateExtensions): readonly Line[] {
  return [
    ['Lost after', durationAt(Disconnect?.LostAfter)],
    ['Stop after', durationAt(Disconnect?.StopAfter)],
    ['Keep', Disconnect?.Keep ?? ''],
  ]
}

function healthLines(check: Json): readonly Line[] {
  return [
    ['Test', textsAt(check, 'Test').join(' ')],
    ['Interval', durationAt(check, 'Interval')],
    ['Timeout', durationAt(check, 'Timeout')],
    ['Retries', countAt(check, 'Retries')],
    ['Start Period', durationAt(check, 'StartPeriod')],
    ['Start Interval', durationAt(check, 'StartInterval')],
  ]
}

function portLine(port: Json, service: Json): Line {
  const published = numberAt(port, 'PublishedPort')
  const target = `${numberAt(port, 'TargetPort')}/${textAt(port, 'Protocol')}`
  const { Address, Interface, PreserveSource, Private } = extensionsOf<'port'>(port)
  const openOn = extensionsOf<'service'>(service).PrivatePortsOpenOn?.join(', ')
  const facts = [
    textAt(port, 'PublishMode'),
    Address,
    Interface,
    PreserveSource ? 'preserve-source' : '',
    Private ? `closed to the internet${openOn ? ` except on ${openOn}` : ''}` : '',
  ]
  return [target, `${published === 0 ? 'any' : published} (${facts.filter(Boolean).join(', ')})`]
}

function durationAt(json: Json, ...path: readonly string[]): string {
  return at(json, ...path) === undefined ? '' : formatDuration(numberAt(json, ...path))
}

/** Returns a number as text. The text is empty for 0, so that the line is omitted. */
function countAt(json: Json, ...path: readonly string[]): string {
  const count = numberAt(json, ...path)
  return count === 0 ? '' : String(count)
}
