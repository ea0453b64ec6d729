/**
 * Selects the kept logs that a manager asks for, and that its caller may read. The scope is checked
 * against the labels that a task had, because a later service can have the same name. The logs of one
 * service count as one log for `tail`, because a crash loop leaves thousands.
 */
import type { KeptLogs } from '../../engine/logs/kept/kept-logs.ts'
import { type Labelled, type LogOwner, toOwner } from '../../engine/logs/kept/log-owner.ts'
import type { LogPiece } from '../../engine/logs/log-file.ts'
import { countLines, type LogOptions } from '../../engine/logs/log-files.ts'
import { COPY_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { isInScope, isScoped } from '../../manager/model/access/access.ts'
import type { KeptSelector } from '../../proto/gen/dispatcher.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { compareTaskState } from '../../proto/task-state.ts'
import { isUnreadable } from '../../rules/log-driver.ts'

/** Commands print this many characters of a task's ID. */
const SHORT_ID_LENGTH = 12

export type KeptSourcesOptions = {
  readonly nodeId: string
  readonly keptLogs: Pick<KeptLogs, 'list' | 'has' | 'findLabels'>
  /** Returns the tasks that have a container on this node. */
  readonly listTasks: () => readonly Task[]
  readonly read: (taskId: string, options: LogOptions) => AsyncIterable<LogPiece>
}

export type KeptSource = { readonly owner: LogOwner; readonly tail: number }

export async function listKeptSources(
  node: KeptSourcesOptions,
  selector: KeptSelector,
  options: LogOptions,
): Promise<readonly KeptSource[]> {
  const owners = (await listOwners(node, selector)).filter(
    ({ beganMs, keptMs }) =>
      keptMs >= options.sinceMs && (options.untilMs === 0 || beganMs <= options.untilMs),
  )
  if (options.tail < 0) return owners.map((owner) => ({ owner, tail: -1 }))
  const sources: KeptSource[] = []
  const missing = new Map<string, number>()
  for (const owner of owners.toSorted((a, b) => b.beganMs - a.beganMs)) {
    const tail = missing.get(owner.serviceName) ?? options.tail
    if (tail <= 0 || options.signal.aborted) continue
    let lines = 0
    try {
      for await (const { text } of node.read(owner.taskId, { ...options, tail }))
        lines += Math.max(1, countLines(text))
    } catch {
      // The caller reads the damaged log again, and reports the error.
      lines += 1
    }
    missing.set(owner.serviceName, tail - lines)
    if (lines > 0) sources.push({ owner, tail })
  }
  return sources
}

async function listOwners(
  { nodeId, keptLogs, listTasks }: KeptSourcesOptions,
  { stack, names, exceptTaskIds, scopeStacks, scopeLabels, dataFrom }: KeptSelector,
): Promise<readonly LogOwner[]> {
  const scope = { stacks: scopeStacks, labels: scopeLabels }
  const ofData = { ...scope, stacks: [...scopeStacks, ...dataFrom] }
  const mayRead = (labels: Labelled['labels'] | undefined): boolean =>
    isInScope(scope, labels) &&
    (labels?.get(COPY_LABEL)?.split(',') ?? []).every((source) =>
      isInScope(ofData, new Map([[STACK_LABEL, source]])),
    )
  const except = new Set(exceptTaskIds)
  const isSelected = (owner: LogOwner): boolean =>
    owner.nodeId === nodeId &&
    !except.has(owner.taskId) &&
    (stack === '' || owner.stack === stack) &&
    (names.length === 0 || names.some((name) => hasName(owner, name)))
  const kept = await keptLogs.list()
  // Stopping tasks count too, because the managers may have deleted one whose log is not kept yet.
  const owners: LogOwner[] = listTasks()
    .filter((task) => compareTaskState(task.desiredState, 'running') > 0 && !keptLogs.has(task.id))
    .filter(({ spec, logDriver }) => !isUnreadable(spec?.logDriver ?? logDriver))
    .map((task) => toOwner(task, { beganMs: task.meta?.createdMs ?? 0, keptMs: Infinity }))
    .filter((owner) => isSelected(owner) && (!isScoped(scope) || mayRead(owner.labels)))
  for (const owner of kept.filter(isSelected))
    if (!isScoped(scope) || mayRead(await keptLogs.findLabels(owner.taskId))) owners.push(owner)
  return owners
}

function hasName({ serviceId, serviceName, taskId }: LogOwner, name: string): boolean {
  if (name === serviceName) return true
  return name.length >= SHORT_ID_LENGTH && (serviceId.startsWith(name) || taskId.startsWith(name))
}
