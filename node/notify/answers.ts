/** Reads from a web server's answer whether a message has arrived, and else why not and when to retry. */
import { STATUS_CODES } from 'node:http'
import {
  type DeliveryResult,
  type DestinationType,
  emptyDeliveryResult,
} from '../../proto/gen/notify.ts'

export type Answer = { readonly status: number; readonly retryAfter: string; readonly body: string }

/** With these, the server objects to the message itself. It may accept the next one. */
const REFUSED = [400, 413, 415, 422]
/**
 * These services also answer 400 if a chat or a workflow is gone or turned off. Their messages wait,
 * unless the answer blames the content.
 */
const BAD_CONTENT: Partial<Record<DestinationType, RegExp>> = {
  discord: /"code": ?(?:50006|50035|200000)\b/,
  teams: /InvalidRequestContent/,
  telegram: /too long|entit|text must|text is empty/i,
}
const HINTS: Readonly<Record<number, string>> = {
  400: 'check the type of the destination',
  401: 'check the login',
  403: 'check the URL and the login',
  404: 'check the URL',
  410: 'the webhook or its channel is gone',
}
const CHAT_HINTS: readonly (readonly [RegExp, string])[] = [
  [/migrate_to_chat_id/, 'the group has a new chat_id, so add the destination again'],
  [/chat not found|Forbidden: bot/, 'check chat_id, and add the bot to the chat or start it'],
  [/"code": ?220001\b/, 'for a forum, add ?thread_id=ID to the URL'],
  [/WorkflowTriggerIsNotEnabled/, 'turn the workflow on'],
  [/DirectApiAuthorizationRequired/, 'let anyone trigger the workflow, and copy its new URL'],
]
/** These forms are those of Slack, Teams, and the others. Other pages are of no use in one line. */
const REASONS = [
  /^([a-z_]{3,40})$/,
  /"code": ?"(\w{3,60})"/,
  /"(?:error|description|message|msg)": ?"([ !#-[\]-~]{1,150})"/,
]

export function judgeAnswer(type: DestinationType, answer: Answer): DeliveryResult {
  const { status, body } = answer
  const reason = REASONS.map((pattern) => pattern.exec(body)?.[1]).find(Boolean)
  if (status >= 200 && status < 300) {
    // healthchecks.io and older versions of Uptime Kuma also answer 200 if they ignore a heartbeat.
    const ignored = /^OK \((not found|rate limited)\)|^\{"ok": ?false/.exec(body)
    if (type !== 'heartbeat' || ignored === null) return emptyDeliveryResult
    const error = `the monitor has ignored the heartbeat: ${ignored[1] ?? reason ?? 'check the URL'}`
    return { ...emptyDeliveryResult, error }
  }
  const parts = [`${status} ${STATUS_CODES[status] ?? ''}`.trim(), reason, findHint(type, answer)]
  const isContent = status !== 400 || (BAD_CONTENT[type]?.test(body) ?? true)
  return {
    error: parts.filter(Boolean).join(': '),
    isRefused: REFUSED.includes(status) && isContent,
    retryAfterMs: parseRetryAfter(answer),
  }
}

function findHint(type: DestinationType, { status, body }: Answer): string | undefined {
  if (status >= 300 && status < 400) return 'use the URL to which it redirects'
  if (BAD_CONTENT[type] === undefined) return HINTS[status]
  const hint = CHAT_HINTS.find(([pattern]) => pattern.test(body))?.[1]
  return hint ?? ([401, 403, 404].includes(status) ? 'check the URL' : undefined)
}

/** Discord and Telegram put seconds into the body. The header holds seconds or a date. */
function parseRetryAfter({ retryAfter, body }: Answer): number {
  const text = /"retry_after": ?(\d{1,9}(?:\.\d{1,9})?)/.exec(body)?.[1] ?? retryAfter
  const isSeconds = /^\d{1,9}(?:\.\d{1,9})?$/.test(text)
  const ms = isSeconds ? Math.ceil(Number(text) * 1_000) : Date.parse(text) - Date.now()
  return ms > 0 ? ms : 0
}
