/** Begins, pauses, resumes, checks and ends the following of a branch. `list.ts` shows it. */
import { MINUTE_MS } from '../../lib/clock.ts'
import { isCode, refusal } from '../../lib/errors.ts'
import { compact } from '../../lib/json/json.ts'
import { splitVariable } from '../../lib/variable.ts'
import type { BranchJson, BranchSettingsJson } from '../../rules/api/following.ts'
import type { RouteEdit } from '../../rules/api/stacks.ts'
import { shortCommit } from '../../rules/git-settings.ts'
import {
  type FlagSpec,
  type Flags,
  forEachArgument,
  type Invocation,
  nameOfFlag,
} from '../command.ts'
import type { FollowAction } from '../follow/tag-actions.ts'
import { UNAVAILABLE_MAX_MS } from '../service/wait.ts'
import { printNotes } from '../stack/print-notes.ts'
import { readRouteFlags } from '../stack/route-edit.ts'
import { parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { formatSource, getBranch } from './branches.ts'
import { listBranches, printCommits } from './list.ts'

const ACTIONS = ['repository', 'off', 'commits'] as const
const POLL_MS = 250
/** The leader gives git a minute, and other checks may come first. */
const CHECK_MAX_MS = 5 * MINUTE_MS

type Action = (typeof ACTIONS)[number]

export async function runFollow(given: Invocation, settings: readonly FlagSpec[]): Promise<void> {
  const { args, flags, client } = given
  const action = chooseAction(given, settings)
  const body = readSettings(flags)
  const routes = readRouteFlags(flags)
  if (routes !== undefined) await changeRoutes(given, action, routes)
  if (action === undefined) return routes === undefined ? listBranches(given) : undefined
  await forEachArgument(args, async (stack) => {
    if (action === 'commits') return printCommits(given, await getBranch(client, stack))
    if (action === 'off') {
      await client.ask('DELETE /stacks/:name/follow', { name: stack })
      return given.world.print(flags.has('json') ? JSON.stringify({ Stack: stack }) : stack)
    }
    await client.ask('POST /stacks/:name/follow', { name: stack, body })
    await finish(given, stack, flags.has('detach'))
  })
}

export async function runAction(given: Invocation, action: FollowAction): Promise<void> {
  const { args, flags, client } = given
  const retry = action === 'resume' && flags.has('retry')
  await forEachArgument(args, async (name) => {
    await client.ask(`POST /stacks/:name/follow/${action}`, { name, retry })
    await finish(given, name, action === 'pause' || flags.has('detach'))
  })
}

async function finish(given: Invocation, stack: string, isDetached: boolean): Promise<void> {
  if (isDetached) printResult(given, await getBranch(given.client, stack), stack)
  else await awaitCheck(given, stack)
}

/** The routes are no setting of the following, so they can change without `--repository`. */
async function changeRoutes(
  { args: [name, other], flags, world, client }: Invocation,
  action: Action | undefined,
  body: RouteEdit,
): Promise<void> {
  if (name === undefined || other !== undefined)
    throw usageError('--route and --route-rm need the name of one stack')
  if (action !== undefined && action !== 'repository')
    throw usageError(`--${action} cannot be used with --route or --route-rm`)
  if (flags.isGiven('format') || flags.has('no-trunc'))
    throw usageError('--format and --no-trunc are for the list, not for --route')
  const reply = await client.ask('POST /stacks/:name/routes', { name, body })
  if (action === undefined) world.print(flags.has('json') ? JSON.stringify(reply) : name)
  if (!flags.has('quiet') && !flags.has('json')) printNotes(world, reply)
}

function chooseAction(
  { args, flags }: Invocation,
  settings: readonly FlagSpec[],
): Action | undefined {
  const [action, other] = ACTIONS.filter(
    (name) => flags.has(name) || flags.text(name) !== undefined,
  )
  const setting = settings.map((each) => nameOfFlag(each.flags)).find(flags.isGiven)
  if (other !== undefined) throw usageError(`--${action} and --${other} exclude each other`)
  if (setting !== undefined && action !== 'repository')
    throw usageError(`--${setting} needs --repository, with all other settings`)
  if (flags.has('detach') && action !== 'repository')
    throw usageError("--detach needs --repository, 'follow run' or 'follow resume'")
  if (action === undefined) return undefined
  if (args.length === 0) throw usageError(`--${action} needs the name of a stack`)
  if (flags.isGiven('format') || flags.has('no-trunc'))
    throw usageError(`--format and --no-trunc are for the list, not for --${action}`)
  return action
}

function readSettings(flags: Flags): BranchSettingsJson {
  const interval = flags.text('interval')
  if (flags.list('env').some((each) => !each.includes('=')))
    throw usageError('--env needs KEY=VALUE')
  return compact({
    Repository: flags.text('repository') ?? '',
    Branch: flags.text('branch'),
    Files: flags.list('file'),
    Profiles: flags.list('profile'),
    EnvFiles: flags.list('env-file'),
    Env: Object.fromEntries(flags.list('env').map(splitVariable)),
    Prune: flags.has('prune'),
    Interval: interval === undefined ? undefined : parseDuration(interval, 'interval'),
    CredentialsSecret: flags.text('credentials-secret'),
    WebhookSecret: flags.text('webhook-secret'),
  })
}

/** Waits for the result of a check, and for the deployment that it begins. */
async function awaitCheck(given: Invocation, stack: string): Promise<void> {
  const branch = await untilIdle(given, stack)
  const [state, head] = [branch.State, branch.Head]
  const message = branch.Message
  if (state === 'deploying') return printResult(given, branch, `${stack}: ${message}`)
  if (state !== 'following')
    throw refusal(`stack ${stack} cannot follow: ${message}`, 'failed-precondition')
  if (!branch.Failed.includes(head))
    return printResult(given, branch, `${stack}: commit ${shortCommit(head)} is deployed`)
  const [run] = branch.Commits
  if (run?.Commit === head && run?.State === 'reverted')
    return printResult(given, branch, `${stack}: ${message}`)
  const log = run?.State === 'refused' ? (run?.Log ?? '').trimEnd() : ''
  if (log !== '' && !given.flags.has('json')) given.world.warn(log)
  throw refusal(
    `${stack}: ${message}\npush a correction, or run "tsswarm stack follow resume --retry ${stack}"`,
    'failed-precondition',
  )
}

/** Returns the branch once nothing is under way, or once it waits for a user. */
async function untilIdle({ flags, world, client }: Invocation, stack: string): Promise<BranchJson> {
  const isQuiet = flags.has('quiet') || flags.has('json')
  let [shown, seenMs, activeMs] = ['', world.nowMs(), world.nowMs()]
  for (; ; await world.sleep(POLL_MS, new AbortController().signal)) {
    const branch = await getBranch(client, stack).catch((error: unknown) => {
      if (!isCode(error, 'unavailable') || world.nowMs() - seenMs > UNAVAILABLE_MAX_MS) throw error
      return undefined
    })
    if (branch === undefined) continue
    seenMs = world.nowMs()
    const isActive = branch.State === 'deploying'
    if (isActive ? branch.Held === true : branch.Checking !== true) return branch
    if (isActive) activeMs = seenMs
    if (seenMs - activeMs > CHECK_MAX_MS)
      throw refusal(
        `the check of stack ${stack} has not ended: see "tsswarm stack follow ${stack}" later`,
        'deadline-exceeded',
      )
    const line = isActive ? branch.Message : `checking ${formatSource(branch)}`
    if (line !== shown && !isQuiet) world.warn(line)
    shown = line
  }
}

function printResult({ flags, world }: Invocation, branch: BranchJson, line: string): void {
  if (flags.has('json')) world.print(JSON.stringify(branch))
  else world.print(flags.has('quiet') ? branch.Stack : line)
}
