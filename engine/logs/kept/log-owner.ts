/**
 * Describes whose log a folder holds, in a file beside the log files. The labels decide who may read
 * the log after its task and its service are gone.
 */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { integerAt, objectAt, parseJsonObject, textAt } from '../../../lib/json/json.ts'
import type { Task } from '../../../proto/gen/objects.ts'

export const OWNER_FILE = 'owner.json'

export type LogOwner = {
  readonly taskId: string
  /** A node gets a new ID in each swarm that it joins. */
  readonly nodeId: string
  readonly serviceId: string
  readonly serviceName: string
  readonly stack: string
  /** The slot as the API shows it, or the node's ID for a task of a global service. */
  readonly place: string
  /** The wall-clock times of the first line, and of the task's removal. */
  readonly beganMs: number
  readonly keptMs: number
}

export type Labelled = LogOwner & { readonly labels: ReadonlyMap<string, string> }

export function toOwner(task: Task, times: Pick<LogOwner, 'beganMs' | 'keptMs'>): Labelled {
  const { id: taskId, nodeId, serviceId, slot, jobIteration } = task
  const { name: serviceName = '', labels = new Map<string, string>() } =
    task.serviceAnnotations ?? {}
  const place = slot === 0 ? nodeId : String(jobIteration > 0 ? slot - 1 : slot)
  const stack = labels.get(STACK_LABEL) ?? ''
  return { taskId, nodeId, serviceId, serviceName, stack, place, labels, ...times }
}

export function writeOwner(folder: string, owner: Labelled): Promise<void> {
  const text = JSON.stringify({ ...owner, labels: Object.fromEntries(owner.labels) })
  return writeFile(join(folder, OWNER_FILE), text, { mode: 0o600, flush: true })
}

/** Throws if the file is missing or damaged. */
export async function readOwner(folder: string): Promise<Labelled> {
  const path = join(folder, OWNER_FILE)
  const json = parseJsonObject(await readFile(path, 'utf8'), path)
  const labels = objectAt(json, 'labels')
  return {
    taskId: textAt(json, 'taskId'),
    nodeId: textAt(json, 'nodeId'),
    serviceId: textAt(json, 'serviceId'),
    serviceName: textAt(json, 'serviceName'),
    stack: textAt(json, 'stack'),
    place: textAt(json, 'place'),
    beganMs: integerAt(json, 'beganMs'),
    keptMs: integerAt(json, 'keptMs'),
    labels: new Map(Object.keys(labels).map((name) => [name, textAt(labels, name)])),
  }
}
