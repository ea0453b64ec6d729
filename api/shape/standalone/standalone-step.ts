/**
 * Describes the container of a RUN instruction. A build request has the settings for these
 * containers in the API's format, so they are read like those of `docker create`.
 * `engine/builds/run-step.ts` runs the container.
 */

import type { RunRequest } from '../../../engine/builds/run-step.ts'
import { parseImageDetails } from '../../../engine/images/format/details.ts'
import type { StandaloneContainers } from '../../../engine/standalone/local-containers.ts'
import type { WantedStandalone } from '../../../engine/standalone/model/requests.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { containerRequest } from './standalone-request.ts'
import { newWantedStandalone } from './standalone-spec.ts'

/** Describes a step's container. Throws a SwarmError if the step's settings are invalid. */
export function newStepContainer(
  { image, document, command, env, hostname, hostConfig }: RunRequest,
  standalone: StandaloneContainers,
): WantedStandalone {
  const bytes = new TextEncoder().encode(JSON.stringify(document))
  const details = parseImageDetails(bytes, `the config of ${image.name}`)
  const json = {
    Image: image.id,
    Cmd: command,
    Entrypoint: [''],
    Env: env,
    Hostname: hostname ?? '',
    Healthcheck: { Test: ['NONE'] },
    HostConfig: hostConfig,
  }
  const networks = standalone.listNetworks()
  return newWantedStandalone(json, containerRequest.read(json, ''), {
    name: '',
    details,
    imageName: image.name,
    hostname: '',
    image: {
      id: image.id,
      names: [],
      layers: [],
      users: [],
      ...details,
      isKept: false,
      parentId: '',
    },
    gateway: standalone.bridge.gateway,
    findContainer: (name) => {
      const found = standalone.list().find((each) => each.name === name || each.id === name)
      if (found !== undefined) return { id: found.id, hostname: '', mounts: [] }
      throw new SwarmError('invalid-argument', `No such container: ${name}`)
    },
    findNetwork: (name) => {
      const found = networks.find(({ id, spec }) => id === name || spec?.annotations?.name === name)
      if (found !== undefined) return { id: found.id, ofSwarm: false }
      throw new SwarmError('invalid-argument', `network ${name} not found`)
    },
  })
}
