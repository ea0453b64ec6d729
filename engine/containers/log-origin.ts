/**
 * Reads the container metadata that log drivers add to each message: name, image, command,
 * environment variables and labels. It comes from the container's record in containerd. The
 * variables and labels include those inherited from the image.
 */
import { hostname } from 'node:os'
import { TASK_NAME_LABEL } from '../../lib/docker/labels.ts'
import type { Container as ContainerRecord } from '../../proto/gen/containerd/containers.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { LogOrigin } from '../../rules/log-attributes.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { specOf } from '../containerd/container-records.ts'
import { findAllLabels } from '../containerd/labels.ts'

/**
 * Prefixes of internal labels. They are hidden from log drivers, because Docker containers do not
 * have them.
 */
const OWN_LABELS = ['io.tsswarm.', 'io.containerd.']

export function readLogOrigin(
  { id, spec, serviceAnnotations }: Task,
  record: ContainerRecord,
  imageId: string,
): LogOrigin {
  const { args, env } = specOf(record).process
  const labels = new Map([...record.labels, ...(findAllLabels(record) ?? [])])
  const taskName = isStandaloneId(id) ? undefined : labels.get(TASK_NAME_LABEL)
  // If the container has an init process, `args` begins with the init program. The container's own
  // command comes after `--`.
  const command = spec?.container?.init ? args.slice(args.indexOf('--') + 1) : args
  return {
    containerId: id,
    containerName: taskName ?? (serviceAnnotations?.name || id),
    imageId,
    imageName: spec?.container?.image ?? '',
    command: command.join(' '),
    createdMs: Date.now(),
    hostname: hostname(),
    env,
    labels: new Map(
      [...labels].filter(([name]) => !OWN_LABELS.some((own) => name.startsWith(own))),
    ),
  }
}
