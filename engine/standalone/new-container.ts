/**
 * Builds the record of a new `docker run` container: its id, a generated name for each anonymous
 * volume, and a `Task`. The runtime needs a `Task` for every container, even one that belongs to no
 * service.
 */

import type { Random } from '../../lib/random.ts'
import { emptyTask, type Task } from '../../proto/gen/objects.ts'
import { emptyEndpointSpec, type Mount } from '../../proto/gen/specs.ts'
import { emptyStandaloneContainer, type StandaloneContainer } from '../../proto/gen/standalone.ts'
import { STANDALONE_ID_BYTES } from '../../rules/standalone-id.ts'
import { ANONYMOUS_LABEL } from '../../rules/volume-options.ts'
import type { WantedStandalone } from './model/requests.ts'

export function newContainer(
  wanted: WantedStandalone,
  random: Random,
  createdMs: number,
): StandaloneContainer {
  const { name, imageId, config, hostConfig, spec, ports, options } = wanted
  const id = newHexId(random)
  const anonymousVolumes: string[] = []
  const nameVolume = (mount: Mount): Mount => {
    if (mount.type !== 'volume' || mount.source !== '') return mount
    const source = newHexId(random)
    anonymousVolumes.push(source)
    const volumeLabels = new Map([...mount.volumeLabels, [ANONYMOUS_LABEL, '']])
    return { ...mount, source, volumeLabels }
  }
  const container = spec.container && {
    ...spec.container,
    mounts: spec.container.mounts.map(nameVolume),
  }
  const task: Task = {
    ...emptyTask,
    id,
    spec: { ...spec, container },
    desiredState: 'running',
    endpoint: { ...emptyEndpointSpec, ports },
    serviceAnnotations: { name, labels: new Map() },
  }
  return {
    ...emptyStandaloneContainer,
    id,
    name,
    createdMs,
    imageId,
    config,
    hostConfig,
    task,
    options,
    anonymousVolumes,
  }
}

export function newHexId(random: Random): string {
  return Buffer.from(random.bytes(STANDALONE_ID_BYTES)).toString('hex')
}
