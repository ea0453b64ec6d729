/** Finds the stacks whose services lack the stored variables, and previews that are stuck. */
import { MINUTE_MS } from '../../lib/clock.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { listEntrances } from '../../rules/routes/entrances.ts'
import { CLAIMS } from '../model/claims/table.ts'
import { findBranch } from '../model/following/branches.ts'
import { hasOwnLogin, PREVIEW_USER } from '../model/routes/logins.ts'
import { toServedSite } from '../model/routes/sites.ts'
import { formatNames } from '../model/routes/status.ts'
import { getCopies, LOCKED } from '../model/stack-settings/copy-marks.ts'
import {
  describeRemoval,
  getPreviewState,
  listLostVolumes,
  listPrefixes,
  listPreviews,
  type PreviewSettings,
  ROLLED_BACK_EPOCH,
} from '../model/stack-settings/previews.ts'
import { findStackName } from '../model/stacks.ts'
import type { View } from '../store/view.ts'
import type { Facts } from './facts.ts'
import { type Problem, subjectOfStack, WARNING_DELAY_MS } from './problem.ts'

const DATA_DELAY_MS = 30 * MINUTE_MS

type Finding = Pick<Problem, 'key' | 'title' | 'cause' | 'fix'> & Partial<Problem>

/** A stack that follows a branch is deployed by itself, and `branches.ts` reports its failures. */
export function findVariableProblems({ view }: Facts): readonly Problem[] {
  const changed = [...view.stackSettings.list()].filter(
    ({ revisions: [newest], deployedRevision }) =>
      newest?.variables[0] !== undefined && newest.number !== deployedRevision,
  )
  if (changed.length === 0) return []
  const deployed = new Set([...view.services.list()].map(findStackName))
  return changed
    .filter(({ stack }) => deployed.has(stack) && findBranch(view, stack) === undefined)
    .map(({ stack }) => ({
      key: `variables ${stack}`,
      check: 'services',
      severity: 'warning',
      subject: subjectOfStack(stack),
      title: `the stored variables of stack ${stack} are not deployed`,
      cause: `they have changed since its last deployment, or the stack was rolled back${describeAuthors(view, stack)}`,
      fix: `in the folder of its Compose file, run: tsswarm stack deploy ${stack}`,
      delayMs: WARNING_DELAY_MS,
    }))
}

function describeAuthors(view: View, stack: string): string {
  const { variables, removed } = CLAIMS.variables(view, stack)
  const names = [...variables, ...removed].flatMap(({ writers }) => writers.map(({ name }) => name))
  return names.length === 0
    ? ''
    : `; some keep the rights of token ${formatNames([...new Set(names)])}`
}

/** Returns the keys of the previews' problems that explain why this volume has no home. */
export function listLosingPreviews(view: View, name: string): readonly string[] {
  return listPrefixes(name)
    .filter((stack) => listLostVolumes(view, stack).some((volume) => volume.name === name))
    .map((stack) => `preview ${stack} held`)
}

export function findPreviewProblems({ view }: Facts): readonly Problem[] {
  const toProblems = (stack: string, found: Finding | undefined): readonly Problem[] =>
    found
      ? [{ check: 'services', severity: 'warning', subject: subjectOfStack(stack), ...found }]
      : []
  const services = getCopies(view).isEmpty ? [] : view.services.list()
  return [
    ...listPreviews(view).flatMap((each) => toProblems(each.stack, checkPreview(view, each))),
    ...[...Map.groupBy(services, findStackName)].flatMap(([stack, group]) =>
      stack === undefined ? [] : toProblems(stack, checkPassword(view, stack, group)),
    ),
  ]
}

/** A copy of the previous release has no password, and one that a login has guarded has no known one. */
function checkPassword(
  view: View,
  stack: string,
  services: readonly Service[],
): Finding | undefined {
  const marks = getCopies(view).ofStack(stack)
  const mark = marks.find(({ isPublic, passwordHash }) => !isPublic && passwordHash === '')
  const sites = marks.length === 0 ? [] : services.map((service) => toServedSite(view, service))
  const routes = sites.flatMap(listEntrances).map(({ route }) => route)
  const fix = `run 'tsswarm stack password ${stack}', or deploy the stack with --public if anybody may see that data`
  if (mark !== undefined && !routes.every(hasOwnLogin))
    return {
      key: `preview ${stack} open`,
      title: `stack ${stack} shows data of stack ${mark.source} without a login`,
      cause: 'an earlier release has made its copy',
      fix: `remove its published ports and ${fix}`,
    }
  if (!routes.some(({ users }) => users.get(PREVIEW_USER) === LOCKED)) return undefined
  return {
    key: `preview ${stack} locked`,
    title: `nobody has the password of stack ${stack}`,
    cause:
      "it has a copy of another stack's data, and the login of previews has ended or the swarm was restored",
    fix,
  }
}

function checkPreview(view: View, settings: PreviewSettings): Finding | undefined {
  const { stack, preview } = settings
  const state = getPreviewState(view, preview)
  if (state === 'waiting') return checkData(view, settings)
  const key = `preview ${stack} ${state}`
  if (preview.clusterEpoch === ROLLED_BACK_EPOCH)
    return {
      key,
      title: `stack ${stack} still has the login of previews`,
      cause: 'it was rolled back after --make-preview, and a rollback keeps that login',
      fix: `run 'tsswarm stack keep ${stack}' to end the login, or deploy it again with --expires`,
    }
  const lost = listLostVolumes(view, stack).map(({ name }) => name)
  if (lost.length > 0)
    return {
      key,
      severity: 'problem',
      title: `preview ${stack} has lost the data in ${formatNames(lost)}`,
      cause: 'the swarm was restored, and previews have no backups',
      fix: `deploy it again with --expires to begin without data, or run 'tsswarm stack expire ${stack}'`,
    }
  if (state === 'held')
    return {
      key,
      title: `preview ${stack} does not expire`,
      cause: 'the swarm was restored, so its expiry may be outdated',
      fix: `run 'tsswarm stack expire ${stack}' or 'tsswarm stack keep ${stack}'; its volumes stay either way`,
    }
  return {
    key,
    title: `preview ${stack} has expired, but is not removed yet`,
    cause: describeRemoval(view, settings),
    fix: 'remove the cause; the managers go on by themselves',
    delayMs: WARNING_DELAY_MS,
  }
}

function checkData(view: View, { stack, preview: { data } }: PreviewSettings): Finding | undefined {
  if (data === undefined || data.state === 'ready') return undefined
  const expire = `run 'tsswarm stack expire ${stack}'`
  if (data.state === 'failed')
    return {
      key: `preview ${stack} data failed`,
      title: `preview ${stack} has got no data from stack ${data.source}`,
      cause: data.error,
      fix: `remove the cause and deploy it again with --data-from, or ${expire}`,
    }
  const task = [...view.tasks.by('service', data.jobServiceId)].at(-1)
  const causes = {
    copying: 'its copies are still being made',
    cleaning: `the cleaning job ${data.job} has not ended${task?.status?.error ? `: ${task.status.error}` : ''}`,
    cleaned: 'a node has yet to delete a copy from before the cleaning',
  }
  return {
    key: `preview ${stack} data late`,
    title: `preview ${stack} still waits for its data`,
    cause: causes[data.state],
    fix: `wait if there is much data, or ${expire}`,
    delayMs: DATA_DELAY_MS,
  }
}
