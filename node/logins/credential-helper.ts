/** Runs a credential helper on this host, through the keeper (docs/registries.md). */
import { userInfo } from 'node:os'
import type { Programs } from '../../engine/runtime/programs.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import { parseHelperAnswer, toServerName } from '../../lib/docker/credential-helper.ts'
import { messageOf, refusal } from '../../lib/errors.ts'
import type { LoginCredentials, LoginSpec } from '../../proto/gen/logins.ts'
import { checkLoginCredentials } from '../../rules/registry-login.ts'

const TIMEOUT_MS = 20 * SECOND_MS
const OUTPUT_LENGTH_MAX = 65_536
const CAUSE_LENGTH_MAX = 500
/** The daemon's own settings, and its connection to systemd. */
const OWN_VARIABLES = /^(?:TSSWARM_|NOTIFY_SOCKET$|WATCHDOG_|LISTEN_)/
/**
 * The registry arrives through a pipe. A helper that left it unread in the daemon's socket would
 * reset the connection, and its answer would be lost.
 */
const SCRIPT = `
command -v "$0" >/dev/null || { echo 'it is not installed: install it on every manager'; exit 1; }
printf %s "$1" 2>/dev/null | "$0" get
`

/** Returns the helper's credentials. Throws SwarmError `failed-precondition` if it has none. */
export async function askHelper(
  programs: Programs,
  { helper, registry }: LoginSpec,
  timeoutMs: number = TIMEOUT_MS,
): Promise<LoginCredentials> {
  const program = `docker-credential-${helper}`
  const signal = AbortSignal.timeout(timeoutMs)
  try {
    const argv = ['sh', '-c', SCRIPT, program, toServerName(registry)]
    const { io, ended } = await programs.start(argv, { signal, env: getEnvironment() })
    const output = await readOutput(io)
    const { code, stderr } = await ended
    signal.throwIfAborted()
    const answer = parseHelperAnswer(output)
    // Helpers print their errors as plain text. JSON may hold a token, so it is never shown.
    const said = toOneLine([output, stderr].filter((text) => !text.includes('"Secret"')).join(' '))
    if (code !== 0) throw refusal(said || `it ended with exit code ${code}`)
    if (answer === undefined) throw refusal('its answer is not JSON')
    checkLoginCredentials(answer)
    return answer
  } catch (error) {
    const late = `it did not answer within ${timeoutMs / SECOND_MS} s`
    const cause = signal.aborted ? late : messageOf(error)
    throw refusal(`${program} failed for ${registry}: ${cause}`, 'failed-precondition')
  }
}

/** Helpers find their cloud's credentials in variables and in the home folder. */
function getEnvironment(): Readonly<Record<string, string>> {
  const variables = Object.entries(process.env).filter(([name]) => !OWN_VARIABLES.test(name))
  // systemd sets no HOME for a unit that runs as root.
  const home = process.env['HOME'] ?? userInfo().homedir
  return { ...Object.fromEntries(variables.map(([name, value = '']) => [name, value])), HOME: home }
}

async function readOutput(stream: AsyncIterable<Buffer>): Promise<string> {
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of stream) {
    length += chunk.length
    if (length <= OUTPUT_LENGTH_MAX) chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString()
}

function toOneLine(text: string): string {
  return text
    .replace(/[\p{Cc}\s]+/gu, ' ')
    .trim()
    .slice(0, CAUSE_LENGTH_MAX)
    .toWellFormed()
}
