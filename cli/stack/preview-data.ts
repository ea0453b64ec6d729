/** The flags that give a preview data, and the wait for its copies (docs/rehearse.md). */

import { formatBytes } from '../../lib/amount.ts'
import { isCode, refusal, SwarmError } from '../../lib/errors.ts'
import type { DeploymentBody, PreviewDataJson } from '../../rules/api/stacks.ts'
import type { Invocation } from '../command.ts'
import { newDisplay, outlastOutage } from '../service/wait.ts'
import { escapeLine } from '../text/control-characters.ts'
import { usageError } from '../usage-error.ts'
import { parseMoment } from '../volume/moment.ts'
import type { StoredSettings } from './stored-settings.ts'

const POLL_MS = 500
const DATA_FLAGS = ['data-at', 'allow-outbound', 'allow-uncleaned', 'allow-inconsistent']

type Field = Extract<keyof DeploymentBody, `Data${string}` | `Allow${string}` | 'Public'>
type Context = Pick<Invocation, 'world' | 'client'>
type Options = { readonly isQuiet: boolean; readonly timeoutMs: number }

/** Returns the fields of a deployment for `--data-from`, and for what a preview is allowed. */
export async function readDataFlags(
  { flags, world, client }: Context & Pick<Invocation, 'flags'>,
  stored: StoredSettings,
): Promise<Pick<DeploymentBody, Field>> {
  const read = (flag: string): true | undefined => flags.has(flag) || undefined
  const always = { AllowShared: read('allow-shared'), Public: read('public') }
  const DataFrom = flags.text('data-from')
  if (DataFrom === undefined) {
    const other = DATA_FLAGS.find((flag) => flags.isGiven(flag))
    if (other !== undefined) throw usageError(`--${other} needs --data-from`)
    return always
  }
  if (!flags.isGiven('expires') && stored.Preview === undefined)
    throw usageError('--data-from needs --expires, because only a preview can get data')
  const at = flags.text('data-at')
  const DataAtMs = at === undefined ? undefined : await readTime({ world, client }, DataFrom, at)
  return {
    ...always,
    DataFrom,
    DataAtMs,
    AllowOutbound: read('allow-outbound'),
    AllowUncleaned: read('allow-uncleaned'),
    AllowInconsistent: read('allow-inconsistent'),
  }
}

async function readTime({ world, client }: Context, name: string, text: string): Promise<number> {
  const moment = parseMoment(text, 'data-at', world.nowMs())
  if (moment.kind === 'time') return moment.wallMs
  // Only the ids of backups need the repositories, which are slow to read.
  for (const backups of [false, true]) {
    const { Entries } = await client
      .ask('GET /stacks/:name/timeline', { name, backups })
      .catch((error: unknown) => {
        if (isCode(error, 'not-found') || isCode(error, 'permission-denied')) return { Entries: [] }
        throw error
      })
    const entry = Entries.find(({ Point }) => Point?.startsWith(moment.id))
    if (entry?.AsOf !== undefined) return Date.parse(entry.AsOf)
  }
  throw refusal(
    `stack ${name} has no point ${moment.id} that you may see: see 'tsswarm stack timeline ${name}', or give a time`,
    'not-found',
  )
}

/** Shows the progress until the preview has its data. Throws if it gets none, or if the wait ends. */
export async function waitForData(
  { world, client }: Context,
  name: string,
  { isQuiet, timeoutMs }: Options,
): Promise<void> {
  const endMs = world.nowMs() + timeoutMs
  const interrupted = new AbortController()
  const release = world.onInterrupt(() => interrupted.abort())
  const display = isQuiet ? () => undefined : newDisplay(world)
  const look = () => client.ask('GET /stacks/:name/settings', { name })
  try {
    while (!interrupted.signal.aborted) {
      const data = (await outlastOutage(world, look)).Preview?.Data
      if (data === undefined) throw newFailure(name, 'it was removed')
      if (data.State === 'failed') throw newFailure(name, data.Error ?? '')
      display(formatProgress(data))
      if (data.State === 'ready') return
      if (world.nowMs() > endMs)
        throw refusal(`preview ${name} has not got its data in time`, 'failed-precondition')
      await world.sleep(POLL_MS, interrupted.signal)
    }
  } finally {
    release()
  }
  throw new SwarmError('cancelled', `preview ${name} has no data yet: the managers go on copying`)
}

function newFailure(name: string, reason: string): SwarmError {
  return new SwarmError(
    'failed-precondition',
    `preview ${name} has got no data, because ${escapeLine(reason)}\nthe managers remove its services, and erase its copies`,
  )
}

function formatProgress({ State, Copies, Job }: PreviewDataJson): ReadonlyMap<string, string> {
  const lines = new Map(
    Copies.map(({ Volume, SourceVolume, Bytes, CopiedBytes }) => {
      const isCopied = State !== 'copying' || (Bytes > 0 && CopiedBytes >= Bytes)
      const part = CopiedBytes > 0 ? `, ${formatBytes(CopiedBytes)} of ${formatBytes(Bytes)}` : ''
      const text = isCopied ? `copied from ${SourceVolume}` : `copying ${SourceVolume}${part}`
      return [Volume, `volume ${Volume}: ${text}`]
    }),
  )
  const cleaned = Copies.filter(({ Cleaned }) => Cleaned).map(({ Volume }) => Volume)
  if (cleaned.length > 0 && State !== 'copying')
    lines.set('', `${Job}: ${State === 'ready' ? 'has cleaned' : 'cleaning'} ${cleaned.join(', ')}`)
  return lines
}
