/**
 * Shows, plans and deploys stacks in Compose file format. This is for clients that have no Compose
 * library, such as browsers. The server converts the Compose file to the deploy request that
 * `stacks.ts` uses. A Compose file cannot refer to the server's files or environment variables.
 * It gets the variables that its stack stores, and errors and notices hide their values.
 *
 * The Compose library is loaded lazily to save memory in an idle daemon.
 */

import { Budget } from '../../../lib/compose/budget.ts'
import { Refusals } from '../../../lib/compose/faults/refusal-list.ts'
import { STACK_IMAGE_LABEL } from '../../../lib/docker/labels.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { checkMay, maySeeValues } from '../../../manager/model/access/access.ts'
import { CLAIMS } from '../../../manager/model/claims/table.ts'
import { readSettings } from '../../../manager/model/stack-settings/settings.ts'
import { listRevisions, listStackServices } from '../../../manager/model/stacks.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import type { Stack } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { type EnvRevision, emptyEnvRevision } from '../../../proto/gen/stack-settings.ts'
import type { Input, Reply } from '../../../rules/api/operations.ts'
import type { StackChanges } from '../../../rules/api/stacks.ts'
import type { StackLogin } from '../../../rules/stack/map-logins.ts'
import type { MappedText } from '../../../rules/stack/map-text.ts'
import { listOpenFaults } from '../../../rules/stack/plan-faults.ts'
import { newValueHider, toStoredEnv } from '../../../rules/stack/stored-env.ts'
import { logInStack } from '../../logins/log-in.ts'
import type { ApiRequest } from '../../request.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { prepareVolumes } from '../../stacks/external-volumes.ts'
import {
  applyDeployment,
  compareDeployment,
  describeDeployment,
  describeStack,
  readDeployment,
} from '../../stacks/stack-deployment.ts'
import { withDigest } from '../images/registries.ts'

/** Parsing a Compose file blocks the main thread. These two size limits keep that time short. */
const FILE_BYTES_MAX = 256 * 1024
const BUDGET_CHARACTERS = 800_000
const ONLY_NAMES = 'the values of variables are hidden, because you may not change the stack'

type Edit = Input<'POST /stacks/:name/file/deploy'>

export const stackFileRoutes: readonly Route[] = [
  serve('GET /stacks/:name/file', async (api, ask, { name }) => {
    const { exportProject, listOmissions } = await api.load(
      () => import('../../../rules/stack/export/project.ts'),
    )
    const view = await readView(api, ask)
    const revision = listRevisions(view, name)[0]?.revision ?? 0
    const whole = JSON.stringify(describeStack(view, name))
    const shown = (await api.backend.hideValues?.(whole)) ?? whole
    if (shown !== whole || !maySeeValues(ask.caller)) {
      const file = await api.backend.runPlan(() => exportProject(name, JSON.parse(shown)))
      return { File: file, Revision: revision, Notices: [ONLY_NAMES] }
    }
    const file = await api.backend.runPlan(() => exportProject(name, describeStack(view, name)))
    const notices = await withFile(api, name, { File: file }, async (request) =>
      listOmissions((await compareDeployment(api, request)).Changes),
    ).catch((error: unknown) => {
      if (!(error instanceof SwarmError)) throw error
      return [`the file cannot be deployed as it is: ${error.message}`]
    })
    return { File: file, Revision: revision, Notices: notices }
  }),
  serve('GET /stacks/:name/original', async (api, ask, { name, revision: number = 0 }) => {
    checkMay(ask.caller, 'service:read')
    const revisions = listRevisions(await readView(api, ask), name)
    const stack = revisions.find(({ revision }) => number === 0 || revision === number)
    if (stack === undefined) {
      const known = revisions.map(({ revision }) => revision).join(', ')
      throw new SwarmError(
        'not-found',
        known === ''
          ? `there is no stack ${name} with stored revisions`
          : `stack ${name} has no revision ${number}: it has ${known}`,
      )
    }
    return {
      Revision: stack.revision,
      Files: stack.files.map((file) => ({ Name: file.name, Text: file.text })),
      Obstacle: stack === revisions[0] ? await findObstacle(api, stack) : 'a newer revision exists',
    }
  }),
  serve('POST /stacks/:name/file/plan', (api, ask, edit) =>
    answerEdit(api, ask, edit, { isPlan: true }),
  ),
  serve('POST /stacks/:name/file/deploy', (api, ask, edit) =>
    answerEdit(api, ask, edit, { isPlan: false }),
  ),
]

/** Deploys the stack's stored file with its newest variables. Returns the reason if it cannot. */
export async function deployStoredFile(
  api: Api,
  ask: ApiRequest,
  name: string,
): Promise<StackChanges | string> {
  const [stack] = listRevisions(await api.backend.read('linearizable'), name)
  if (stack === undefined) return 'no file is stored'
  const obstacle = await findObstacle(api, stack, { isExact: true })
  if (obstacle !== '') return obstacle
  const body = { File: stack.files[0]?.text ?? '', Expect: stack.revision }
  const { Notices, ...changes } = await answerEdit(
    api,
    ask,
    { name, body },
    { isPlan: false, repeatsFile: true },
  )
  return { ...changes, Notes: [...Notices, ...(changes.Notes ?? [])] }
}

/**
 * Returns why the revision's file is no basis for an edit, or an empty text if it is one. The
 * deployment may have used variables, other files or flags that the managers do not have. The stored
 * variables may have changed since, so it is enough that one of their revisions explains the stack.
 * Only a deployment (`isExact`) is audited, so other answers have no text that a value could be in.
 */
async function findObstacle(
  api: Api,
  { name, files }: Stack,
  { isExact }: { readonly isExact: boolean } = { isExact: false },
): Promise<string> {
  const [file, other] = files
  if (file === undefined) return 'no file is stored'
  if (other !== undefined) return 'the stack has several files'
  const usesVariables = /\$[{a-z_]|env_file/i.test(file.text.replaceAll('$$', ''))
  const mayLeak = ({ variables }: EnvRevision): boolean =>
    usesVariables && !isExact && variables.length > 0
  const compare = async (revision: EnvRevision): Promise<string> => {
    const { variables } = revision
    const plan = await withFile(api, name, { File: file.text, variables }, (request) =>
      compareDeployment(api, request),
    )
    // After an automatic rollback, the user needs this file to correct it.
    const explained = usesVariables || isExact ? [] : (plan.ChangedSince ?? [])
    const differing = plan.Changes.filter(({ Action, Fields }) =>
      Action === 'update' ? Fields?.[0] : Action !== 'none',
    )
      .map(({ Action, Kind, Name }) =>
        Action === 'create' && mayLeak(revision) ? `a new ${Kind}` : Name,
      )
      .filter((each) => !explained.includes(each))
    if (differing.length === 0) return ''
    return `without the variables and flags of its deployment, it would change ${differing.join(', ')}`
  }
  const { revisions } = readSettings(await api.backend.read('linearizable'), name)
  let first: string | undefined
  for (const revision of [...revisions, emptyEnvRevision]) {
    const obstacle = await compare(revision).catch((error: unknown) => {
      if (!(error instanceof SwarmError)) throw error
      return mayLeak(revision)
        ? 'it needs more than the stored variables, or is refused with them'
        : error.message
    })
    if (obstacle === '') return ''
    first ??= obstacle
  }
  return first ?? ''
}

async function answerEdit(
  api: Api,
  ask: ApiRequest,
  { name, body }: Edit,
  { isPlan, repeatsFile = false }: { readonly isPlan: boolean; readonly repeatsFile?: boolean },
): Promise<Reply<'POST /stacks/:name/file/deploy'>> {
  const act = isPlan ? describeDeployment : applyDeployment
  const view = await api.backend.read('linearizable')
  const { revision: envRevision, variables } = CLAIMS.variables(view, name)
  return withFile(
    api,
    name,
    { ...body, variables },
    async (given, notices, logins) => {
      const unstored = await logInStack(api.backend, ask.caller, given.name, isPlan ? [] : logins)
      const { request, warnings } = await pinNewImages(
        api,
        await prepareVolumes(api.backend, given),
      )
      return {
        ...(await act(api, ask, { ...request, envRevision, repeatsFile })),
        Notices: [...notices, ...unstored, ...warnings],
      }
    },
    async (rest) => {
      const plan = await describeDeployment(api, ask, { ...rest, envRevision, repeatsFile })
      const lines = listOpenFaults(plan, isPlan)
      if (lines.length > 0) throw refusal(lines.join('\n'))
    },
  )
}

/**
 * Converts a Compose file to a deploy request and passes it to the `use` callback. Errors about a
 * service are annotated with its line number in the file. If the file is refused, `checkRest` gets
 * its valid rest, and its refusals are listed too.
 */
async function withFile<T>(
  api: Api,
  name: string,
  {
    File: file,
    Expect: expect,
    Prune: prune = false,
    LeaveVolumes: leavesVolumes = [],
    variables = [],
  }: Edit['body'] & Partial<Pick<EnvRevision, 'variables'>>,
  use: (
    request: StackDeploy,
    notices: readonly string[],
    logins: readonly StackLogin[],
  ) => Promise<T>,
  checkRest?: (rest: StackDeploy) => Promise<void>,
): Promise<T> {
  if (Buffer.byteLength(file) > FILE_BYTES_MAX)
    throw refusal(
      `the file is larger than ${FILE_BYTES_MAX / 1024} KiB: deploy it with "tsswarm stack deploy"`,
    )
  const { mapText, mapValidRest } = await api.load(() => import('../../../rules/stack/map-text.ts'))
  const hide = newValueHider(variables.map(({ value }) => value))
  const [budget, stored] = [new Budget(BUDGET_CHARACTERS), toStoredEnv(variables)]
  const withRest = async (error: unknown): Promise<unknown> => {
    const rest = checkRest && mapValidRest(error, { name, text: file, budget, stored })
    if (rest === undefined) return error
    const refusals = new Refusals()
    refusals.add(error)
    try {
      await checkRest?.({
        ...readDeployment(await api.backend.read('stale'), name, rest.objects),
        prune,
        leavesVolumes,
      })
    } catch (thrown) {
      for (const fault of rest.listFaults(thrown)) refusals.add(fault)
    }
    return refusals.toError()
  }
  let mapped: MappedText | undefined
  try {
    mapped = mapText(name, file, budget, stored)
    const { objects, logins, notices } = mapped
    const files = [{ name: 'compose.yaml', text: file.toWellFormed() }]
    const view = await api.backend.read('stale')
    const request = {
      ...readDeployment(view, name, objects),
      files,
      prune,
      leavesVolumes,
      expectedRevision: expect,
    }
    return await use(request, notices.map(hide), logins)
  } catch (thrown) {
    const error = mapped === undefined ? await withRest(thrown) : mapped.locate(thrown)
    if (!(error instanceof SwarmError)) throw error
    const { code, message, facts, retriable } = error
    throw hide(message) === message
      ? error
      : new SwarmError(code, hide(message), { facts, retriable })
  }
}

/**
 * Looks up digests only for the images that the user changed in the Compose file. Other images keep
 * their digests, so that editing one service does not restart the others.
 */
async function pinNewImages(
  api: Api,
  request: StackDeploy,
): Promise<{ readonly request: StackDeploy; readonly warnings: ReadonlySet<string> }> {
  const view = await api.backend.read('linearizable')
  const imageOf = (spec: ServiceSpec | undefined): string =>
    `${spec?.annotations?.name} ${spec?.annotations?.labels.get(STACK_IMAGE_LABEL)}`
  const deployed = new Set(listStackServices(view, request.name).map(({ spec }) => imageOf(spec)))
  const pinned = await Promise.all(
    request.services.map((spec) =>
      deployed.has(imageOf(spec)) ? { spec, warnings: [] } : withDigest(api, spec),
    ),
  )
  return {
    request: { ...request, services: pinned.map(({ spec }) => spec) },
    warnings: new Set(pinned.flatMap(({ warnings }) => warnings)),
  }
}
