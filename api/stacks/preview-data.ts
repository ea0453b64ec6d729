/** Describes the data of a preview, and what a deployment means for it (docs/rehearse.md). */
import { formatBytes } from '../../lib/amount.ts'
import { isCode, refusal } from '../../lib/errors.ts'
import { getShownWallMs } from '../../manager/model/checkpoints/points.ts'
import { hasOwnLogin, PREVIEW_USER } from '../../manager/model/routes/logins.ts'
import { getRoutingSpec, listRoutes } from '../../manager/model/routes/routes.ts'
import { getCopies, isPrivate } from '../../manager/model/stack-settings/copy-marks.ts'
import { findPreviewData } from '../../manager/model/stack-settings/preview-data.ts'
import { findPreview } from '../../manager/model/stack-settings/previews.ts'
import { listStackServices } from '../../manager/model/stacks.ts'
import { findVolume, nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import { handleRestricted } from '../../manager/requests/restricted-write.ts'
import { handleStackDeploy } from '../../manager/requests/stacks.ts'
import { Draft } from '../../manager/store/draft.ts'
import type { HandlerContext } from '../../manager/store/handler.ts'
import type { View } from '../../manager/store/view.ts'
import type { Identity } from '../../proto/gen/access.ts'
import type { StackDeploy } from '../../proto/gen/control.ts'
import type { DataRequest, PreviewData } from '../../proto/gen/stack-settings.ts'
import type { DeploymentBody, PreviewDataJson } from '../../rules/api/stacks.ts'
import { formatTime } from '../shape/objects.ts'

type Texts = Readonly<Record<'Notes' | 'Warnings', readonly string[]>>

export function readDataRequest(body: DeploymentBody): DataRequest | undefined {
  const { DataFrom: source, DataAtMs: atWallMs = 0 } = body
  const allowed = {
    allowsOutbound: body.AllowOutbound ?? false,
    allowsUncleaned: body.AllowUncleaned ?? false,
    allowsInconsistent: body.AllowInconsistent ?? false,
  }
  if (source) return { source, atWallMs, ...allowed }
  if (source === undefined && atWallMs === 0 && !Object.values(allowed).includes(true))
    return undefined
  throw refusal('DataFrom must name the stack whose data the preview gets')
}

/**
 * Returns the data that the preview would get, or undefined if the caller lacks a right. Throws if
 * the copies cannot be made.
 */
export function foreseeData(
  view: View,
  identity: Identity,
  stackDeploy: StackDeploy,
  context: HandlerContext,
): PreviewData | undefined {
  const request = { caller: context.caller, body: { kind: 'stackDeploy', stackDeploy } } as const
  const draft = new Draft(view)
  try {
    const { changes } = handleRestricted(view, { identity, request }, context, (seen, _, inner) =>
      handleStackDeploy(seen, stackDeploy, inner),
    )
    draft.apply(changes)
  } catch (error) {
    if (!isCode(error, 'permission-denied')) throw error
    return undefined
  }
  return findPreviewData(draft.view, stackDeploy.name)
}

export function dataToJson(view: View, data: PreviewData): PreviewDataJson {
  const { source, state, job, error, allowsOutbound, copies } = data
  return {
    Source: source,
    State: state !== 'cleaned' ? state : job === '' ? 'copying' : 'cleaning',
    AllowsOutbound: allowsOutbound,
    Job: job || undefined,
    Error: error || undefined,
    IsMixed: copies.some(({ isApart }) => isApart) || undefined,
    Copies: copies.map(({ name, sourceName, nodeId, bytes, wallMs, isCleaned }) => {
      const { jobs = [], nodeId: homeId } = findVolume(view, name) ?? {}
      const report = jobs.find(({ isOfOperation }) => isOfOperation)?.report
      const Bytes = report?.totalBytes || bytes
      const shownMs = getShownWallMs([findVolume(view, sourceName) ?? []].flat(), wallMs)
      return {
        Volume: name,
        SourceVolume: sourceName,
        Node: nameOfNodeId(view, homeId || nodeId),
        Bytes,
        CopiedBytes: homeId ? Bytes : (report?.bytes ?? 0),
        Time: wallMs === 0 ? undefined : formatTime(shownMs),
        Cleaned: job === '' ? false : isCleaned,
      }
    }),
  }
}

/** Says who can visit a stack with copied data. Only the request that has made a password knows it. */
export function describeAccess(view: View, stack: string, password = ''): readonly string[] {
  const marks = getCopies(view).ofStack(stack)
  const renewal = `"tsswarm stack password ${stack}"`
  const routes = listStackServices(view, stack).flatMap(({ spec }) => listRoutes(view, spec))
  const own = routes.filter(hasOwnLogin).length
  const visitors =
    own === 0
      ? `visitors of stack ${stack}`
      : own < routes.length
        ? `on the routes without a login of their own, visitors of stack ${stack}`
        : `each route of stack ${stack} has its own login. Only on a later route without one, visitors`
  if (password !== '')
    return [
      `${visitors} log in as ${PREVIEW_USER} with the password ${password}. It is shown only now, and ${renewal} makes a new one`,
    ]
  if (marks.length === 0) return []
  const hasLogin = getRoutingSpec(view).previewLogin !== ''
  if (hasLogin && (marks.some(isPrivate) || findPreview(view, stack)))
    return [`visitors of stack ${stack} must pass the login of previews`]
  return marks.some(isPrivate)
    ? [`${visitors} need a password, because the stack has copied data: ${renewal} makes a new one`]
    : [`the copied data of stack ${stack} is public: ${renewal} gives it a password`]
}

/** `data` is what the preview has after the deployment. */
export function describeDataEffect(
  { before, after }: Readonly<Record<'before' | 'after', View>>,
  name: string,
  data: PreviewDataJson | undefined,
): Texts {
  if (data === undefined) return { Notes: [], Warnings: [] }
  const { Source, Copies, Job, AllowsOutbound, IsMixed } = data
  const known = findPreview(before, name)
  const isKept = known?.data !== undefined && known.data.state !== 'failed'
  const empty = (findPreview(after, name)?.volumes ?? []).filter(
    (volume) =>
      !Copies.some(({ Volume }) => Volume === volume) &&
      !(isKept && known.volumes.includes(volume)),
  )
  const beginning = empty.map((volume) => `volume ${volume} gets no copy, and begins empty`)
  if (isKept)
    return { Notes: [`the preview keeps its data from stack ${Source}`], Warnings: beginning }
  const copies = Copies.map(({ Volume, SourceVolume, Node, Bytes, Time }) => {
    const time = Time ? ` as of ${Time.slice(0, 19).replace('T', ' ')} UTC` : ''
    const size = Bytes === 0 ? 'size unknown' : formatBytes(Bytes)
    return `volume ${Volume} gets a copy of ${SourceVolume}${time} (${size}, on ${Node})`
  })
  const cleaned = Copies.filter(({ Cleaned }) => Cleaned).map(({ Volume }) => Volume)
  return {
    Notes: [
      ...copies,
      ...beginning,
      ...(cleaned[0]
        ? [`${Job} cleans ${cleaned.join(', ')} before anything else can read that`]
        : []),
      ...(AllowsOutbound ? [] : ['the preview cannot reach the outside']),
    ],
    Warnings: [
      ...(IsMixed
        ? ['the copies are not from one instant, so one may name data that another one lacks']
        : []),
      ...Copies.filter(({ Cleaned }) => !Cleaned).map(
        ({ Volume }) =>
          `volume ${Volume} is not cleaned, because ${Job ? `${Job} cannot write to all of it` : `stack ${Source} has no cleaning job`}`,
      ),
      ...(AllowsOutbound
        ? ['the preview can reach the outside, so it may send what the copied queues hold']
        : []),
    ],
  }
}
