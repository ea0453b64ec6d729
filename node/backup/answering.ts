/**
 * Finds out whether a node in a backup still runs. Its address may belong to another host by now, so
 * only its own certificate counts as an answer.
 */
import { connect } from 'node:tls'
import type { OldNode } from '../../api/backup/swarm-backups.ts'
import { getPeerAddr, nameOfNode } from '../../manager/model/node.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { parseAddress } from '../io/address.ts'
import { findClaims } from '../io/identify.ts'

const ANSWER_MS = 5_000

export function toOldNode(node: Node): OldNode {
  const hasPeerPort = Boolean(node.description?.imagePort && node.status?.addr)
  const addrs = [node.member?.addr ?? '', hasPeerPort ? getPeerAddr(node) : '']
  return { id: node.id, name: nameOfNode(node), addrs: addrs.filter(Boolean) }
}

export async function isAnswering({ id, addrs }: OldNode): Promise<boolean> {
  return (await Promise.all(addrs.map((addr) => findNodeId(addr, id)))).includes(id)
}

/** The certificate is not verified. Nothing is sent, and a forged one can only stop a restore. */
function findNodeId(addr: string, servername: string): Promise<string | undefined> {
  const { promise, resolve } = Promise.withResolvers<string | undefined>()
  const socket = connect({
    ...parseAddress(addr),
    servername,
    rejectUnauthorized: false,
    ALPNProtocols: ['h2'],
  })
  const timer = setTimeout(() => socket.destroy(), ANSWER_MS)
  socket.on('secureConnect', () => {
    resolve(findClaims(socket)?.nodeId)
    socket.destroy()
  })
  socket.on('error', () => undefined)
  socket.on('close', () => resolve(undefined))
  return promise.finally(() => clearTimeout(timer))
}
