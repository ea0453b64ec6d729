/**
 * Runs a RUN instruction's command in a standalone container created from the previous step's
 * result. While it runs, the container appears in `docker ps` like any other.
 */

import type { StandaloneContainers, StandaloneExit } from '../../api/backend.ts'
import { containerRequest } from '../../api/shape/standalone/standalone-request.ts'
import { newWantedStandalone } from '../../api/shape/standalone/standalone-spec.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import { parseImageDetails } from '../images/format/details.ts'
import type { BuildImage } from '../runtime/image-building.ts'
import type { Attach, Session } from '../runtime/runtime.ts'

export type RunTools = {
  readonly standalone: StandaloneContainers
  readonly inspection: {
    attach(taskId: string, attach: Attach): Promise<Pick<Session, 'copyOutput' | 'close'>>
  }
}

export type RunRequest = {
  readonly image: BuildImage
  /** The image's JSON configuration, which supplies the settings for running the command. */
  readonly document: JsonObject
  readonly command: readonly string[]
  readonly env: readonly string[]
  readonly hostConfig: JsonObject
}

export type RunReport = {
  readonly begun: (containerId: string) => Promise<void>
  readonly output: (text: string, isError: boolean) => Promise<void>
}

/**
 * Runs the command of a RUN step in a container, and returns the container's ID and exit status.
 * The container is kept, so that the caller can commit its files. It is removed only if `signal` is
 * aborted while the command runs.
 */
export async function runStep(
  { standalone, inspection }: RunTools,
  { image, document, command, env, hostConfig }: RunRequest,
  report: RunReport,
  signal: AbortSignal,
): Promise<StandaloneExit & { readonly containerId: string }> {
  signal.throwIfAborted()
  const bytes = new TextEncoder().encode(JSON.stringify(document))
  const details = parseImageDetails(bytes, `the config of ${image.name}`)
  const json = {
    Image: image.id,
    Cmd: command,
    Entrypoint: [''],
    Env: env,
    Healthcheck: { Test: ['NONE'] },
    HostConfig: hostConfig,
  }
  const networks = standalone.listNetworks()
  const wanted = newWantedStandalone(json, containerRequest.read(json, ''), {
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
  const { id } = await standalone.create(wanted)
  await report.begun(id)
  const kill = (): void => {
    standalone.remove(id, { isForced: true, hasVolumes: true }).catch(() => undefined)
  }
  signal.addEventListener('abort', kill, { once: true })
  try {
    signal.throwIfAborted()
    await standalone.start(id)
    const streams = { hasInput: false, hasStdout: true, hasStderr: true }
    const session = await inspection.attach(id, { ...streams, isFromStart: true, sinceMs: 0 })
    const decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() }
    try {
      await session.copyOutput(({ kind, data }) =>
        report.output(decoders[kind].decode(data, { stream: true }), kind === 'stderr'),
      )
    } finally {
      await session.close()
    }
    return { ...(await standalone.wait(id, 'not-running', signal)), containerId: id }
  } finally {
    signal.removeEventListener('abort', kill)
  }
}

/**
 * Returns the shell command that runs a here-document script. A script with a shebang line is
 * written to a temporary file and executed from there.
 */
export function formatScript(script: string): string {
  if (!script.startsWith('#!')) return script
  const end = 'END-OF-SCRIPT'
  return `f=$(mktemp) && cat >"$f" <<'${end}' && chmod +x "$f" && "$f"; c=$?; rm -f "$f"; exit $c\n${script}${end}`
}
