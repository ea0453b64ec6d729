/** Sends a notice as an e-mail. This is the only file that uses nodemailer. */

import { once } from 'node:events'
import { connect } from 'node:net'
import { hostname } from 'node:os'
import { domainToASCII } from 'node:url'
import { createTransport, type NodemailerError } from 'nodemailer'
import type { SwarmIdentity } from '../../manager/model/notify/swarm-name.ts'
import {
  type DeliveryResult,
  type DestinationSpec,
  emptyDeliveryResult,
  type Notice,
} from '../../proto/gen/notify.ts'
import { formatTitle } from './format.ts'
import { getSecureContext } from './trust.ts'

const PORTS: Readonly<Record<string, number>> = { 'smtp:': 587, 'smtps:': 465 }

export async function sendMail(
  { url: text, user, password, caPem, sender, recipients }: DestinationSpec,
  notice: Notice,
  swarm: SwarmIdentity,
  signal: AbortSignal,
): Promise<DeliveryResult> {
  const url = new URL(text)
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const port = Number(url.port) || (PORTS[url.protocol] ?? 25)
  const isPlain = url.protocol === 'smtp+insecure:'
  // With a socket of our own, the signal ends the whole exchange, however slowly the server talks.
  const connection = connect({ host, port, signal }).on('error', () => undefined)
  await once(connection, 'connect')
  const transport = createTransport({
    host,
    port,
    connection,
    // Without a dot in the host's name, nodemailer would greet as 127.0.0.1, which Google refuses.
    name: hostname().includes('.') ? hostname() : domainToASCII(sender.split('@').at(-1) ?? ''),
    secure: url.protocol === 'smtps:',
    requireTLS: url.protocol === 'smtp:',
    ignoreTLS: isPlain,
    tls: isPlain ? {} : { secureContext: getSecureContext(caPem) },
    ...(user && { auth: { user, pass: password }, forceAuth: true }),
  })
  try {
    // If the server takes only some recipients, a retry would send the others a second copy.
    await transport.sendMail({
      from: { name: 'tsswarm', address: sender },
      to: recipients.map((address) => ({ name: '', address })),
      subject: formatTitle(notice, swarm),
      text: `${notice.text}\n\nSwarm: ${swarm.id}\n`.trimStart(),
      date: new Date(notice.wallMs),
      messageId: `<${notice.id}@${sender.split('@').at(-1)}>`,
      headers: { 'Auto-Submitted': 'auto-generated' },
    })
    return emptyDeliveryResult
  } catch (error) {
    if (!isRefusal(error)) throw error
    return { ...emptyDeliveryResult, error: error.message, isRefused: true }
  }
}

/** Only a permanent error after the message's data is about that message. */
function isRefusal(error: unknown): error is NodemailerError {
  const { code, responseCode = 0 }: Partial<NodemailerError> = error instanceof Error ? error : {}
  return code === 'EMESSAGE' && responseCode >= 500
}
