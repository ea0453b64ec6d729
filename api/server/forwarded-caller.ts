/**
 * Propagates the caller's identity when a manager forwards a request to another node
 * (`node-forward.ts`). The manager adds a header with the caller's rights, and the target node
 * enforces them.
 *
 * The target node passes forwarded requests to its own Unix socket. By default, every client of
 * that socket is an administrator. Without the header, every caller would get those rights.
 * Forwarding the token would not help, because workers cannot look up tokens.
 */
import type { IncomingMessage } from 'node:http'
import { TLSSocket } from 'node:tls'
import { refusal } from '../../lib/errors.ts'
import { flagAt, isObject, labelsAt, parseJson, textAt, textsAt } from '../../lib/json/json.ts'
import type { ApiCaller } from '../../manager/model/access/access.ts'
import { QuotaJson } from '../../rules/api/access.ts'
import { parse } from '../../rules/api/schema.ts'
import { quotaFromJson, quotaToJson } from '../../rules/quota.ts'

export const CALLER_HEADER = 'tsswarm-caller'

export type Forwarded = {
  readonly caller: ApiCaller
  /** The client's address, and the manager that forwarded the request. */
  readonly from: string
}

export function formatForwarded({ caller, from }: Forwarded): string {
  const { allowed, labels } = caller
  const json = {
    ...caller,
    allowed: [...allowed],
    labels: Object.fromEntries(labels),
    from,
    quota: caller.quota && quotaToJson(caller.quota),
  }
  return Buffer.from(JSON.stringify(json)).toString('base64url')
}

/**
 * Returns the original caller of a forwarded request, based on the header added by the manager. Use
 * the result only on a trusted connection, because any client can send this header.
 */
export function findForwarded({ headers, socket }: IncomingMessage): Forwarded | undefined {
  const header = headers[CALLER_HEADER]
  if (header === undefined || socket instanceof TLSSocket) return undefined
  const json = parseJson(Buffer.from(String(header), 'base64url').toString())
  if (!isObject(json)) throw refusal('Tsswarm-Caller: only managers set this header, leave it out')
  const caller = {
    tokenId: textAt(json, 'tokenId'),
    narrowedTo: textAt(json, 'narrowedTo'),
    name: textAt(json, 'name'),
    role: textAt(json, 'role'),
    isAdmin: flagAt(json, 'isAdmin'),
    allowed: new Set(textsAt(json, 'allowed')),
    grants: textsAt(json, 'grants'),
    stacks: textsAt(json, 'stacks'),
    labels: labelsAt(json, 'labels'),
    ...(json['quota'] !== undefined && {
      quota: quotaFromJson(parse(QuotaJson, json['quota'])),
    }),
    isSession: flagAt(json, 'isSession'),
    ...(json['job'] !== undefined && { job: textAt(json, 'job') }),
    ...(json['person'] !== undefined && { person: textAt(json, 'person') }),
  }
  return { caller, from: textAt(json, 'from') }
}
