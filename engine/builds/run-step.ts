/**
 * Runs a RUN instruction's command in a standalone container created from the previous step's
 * result. While it runs, the container appears in `docker ps` like any other.
 */

import type { JsonObject } from '../../lib/json/json.ts'
import type { BuildImage } from '../runtime/image-building.ts'
import type { Attach, Session } from '../runtime/runtime.ts'
import type { StandaloneContainers } from '../standalone/local-containers.ts'
import type { StandaloneExit, WantedStandalone } from '../standalone/model/requests.ts'

export type RunTools = {
  readonly standalone: StandaloneContainers
  /** Describes a step's container. Throws a SwarmError if the step's settings are invalid. */
  readonly newStepContainer: (
    request: RunRequest,
    standalone: StandaloneContainers,
  ) => WantedStandalone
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
  /** If unset, the container gets the usual host name. */
  readonly hostname?: string | undefined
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
  { standalone, inspection, newStepContainer }: RunTools,
  request: RunRequest,
  report: RunReport,
  signal: AbortSignal,
): Promise<StandaloneExit & { readonly containerId: string }> {
  signal.throwIfAborted()
  const { id } = await standalone.create(newStepContainer(request, standalone))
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
