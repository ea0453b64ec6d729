/**
 * Receives the webhook of a Git server. A valid one only asks for a check of the branch, so its body
 * is never parsed, and a replayed one does no harm.
 */
import { createHmac } from 'node:crypto'
import { MIB } from '../../lib/amount.ts'
import { equalBytes, sha256 } from '../../lib/crypto.ts'
import { refusal } from '../../lib/errors.ts'
import { decodeLeniently } from '../../lib/text-file.ts'
import { findBranch, findSecretData } from '../../manager/model/following/branches.ts'
import type { Backend } from '../backend.ts'
import { isBytes } from '../body.ts'
import { newHttpError } from '../errors.ts'
import type { ApiRequest } from '../request.ts'

/** GitHub sends no larger body. */
const BODY_BYTES_MAX = 25 * MIB
/** Begins a signing token of GitLab, whose rest is the key in base64. */
const SIGNING_PREFIX = 'whsec_'

export type Webhook = Pick<ApiRequest, 'headers' | 'body'>

/**
 * Asks for a check, and returns false if the following is paused. `backend` has all rights, because
 * the sender has no token. The error does not tell a stranger whether the stack exists.
 */
export async function receiveWebhook(
  backend: Backend,
  stack: string,
  webhook: Webhook,
): Promise<boolean> {
  const view = await backend.read('stale')
  const branch = findBranch(view, stack)
  const data = findSecretData(view, branch?.settings.webhookSecret ?? '')
  const secret = decodeLeniently(data ?? new Uint8Array()).trim()
  if (!(await isSigned(webhook, secret)) || secret === '')
    throw refusal(
      'the signature is not valid, or the stack has no webhook: give the Git server the data of the secret in --webhook-secret',
      'unauthenticated',
    )
  if (branch?.following.pause !== 'none') return false
  const branchChange = { stack, body: { kind: 'action', action: 'check' } } as const
  await backend.write({ kind: 'branchChange', branchChange })
  return true
}

async function isSigned({ headers, body }: Webhook, secret: string): Promise<boolean> {
  const header = (name: string): string => String(headers[name] ?? '')
  const ofBody = createHmac('sha256', secret)
  // Without the prefix, the key could be empty, because base64 skips other characters.
  const key = Buffer.from(secret.slice(SIGNING_PREFIX.length), 'base64')
  const hasKey = secret.startsWith(SIGNING_PREFIX) && key.length > 0
  const ofMessage = createHmac('sha256', key)
  ofMessage.update(`${header('webhook-id')}.${header('webhook-timestamp')}.`)
  let bytes = 0
  for await (const piece of readPieces(body)) {
    bytes += piece.length
    if (bytes > BODY_BYTES_MAX)
      throw newHttpError(413, `the body exceeds ${BODY_BYTES_MAX / MIB} MiB`)
    for (const hash of [ofBody, ofMessage]) hash.update(piece)
  }
  const [hex, signed] = [ofBody.digest('hex'), `v1,${ofMessage.digest('base64')}`]
  return (
    isSame(header('x-hub-signature-256'), `sha256=${hex}`) ||
    isSame(header('x-hub-signature'), `sha256=${hex}`) ||
    isSame(header('x-gitea-signature'), hex) ||
    isSame(header('x-gitlab-token'), secret) ||
    (hasKey &&
      header('webhook-signature')
        .split(' ', 10)
        .some((each) => isSame(each, signed)))
  )
}

async function* readPieces(body: Webhook['body']): AsyncIterable<Uint8Array> {
  try {
    if (isBytes(body)) yield* body
  } catch {
    throw newHttpError(400, 'the body of the request is incomplete')
  }
}

function isSame(given: string, expected: string): boolean {
  return equalBytes(sha256(Buffer.from(given)), sha256(Buffer.from(expected)))
}
