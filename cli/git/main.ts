/**
 * The program with which the leader deploys a commit (`node/git/deploy-commit.ts`). It reads its
 * order from standard input, and is an ordinary client of the API. As a process of its own, it can
 * neither block the daemon nor use up its memory.
 */
import { RefusalList } from '../../lib/compose/faults/refusal-list.ts'
import { isCode, messageOf } from '../../lib/errors.ts'
import {
  type CommitOrder,
  EXIT_INCOMPLETE,
  EXIT_REFUSED,
  EXIT_UNAVAILABLE,
} from '../../rules/commit-order.ts'
import { Client } from '../client.ts'
import { Connector } from '../client-connector.ts'
import { parseEndpoint } from '../client-endpoint.ts'
import { readAllText } from '../read-all.ts'
import { deployCommit } from './deploy-commit.ts'
import { findNeeds } from './missing-files.ts'
import { newQuietWorld } from './quiet-world.ts'

const order: CommitOrder = JSON.parse(await readAllText(process.stdin))
// Standard error is kept for the cause of a failure.
const world = newQuietWorld(process.env, (data) => process.stdout.write(data))
const connect = (socket: string): Client => {
  const endpoints = [parseEndpoint(`unix://${socket}`, 'the order')]
  return new Client(new Connector({ endpoints, tls: undefined, token: undefined }, world))
}
const buildClient = order.buildSocket === undefined ? undefined : connect(order.buildSocket)
try {
  await deployCommit({ world, client: connect(order.socket), buildClient }, order)
} catch (error) {
  const needs = findNeeds(error)
  if (needs !== undefined) {
    process.stdout.write(`\n${JSON.stringify(needs)}`)
    process.exitCode = EXIT_INCOMPLETE
  } else {
    const message = messageOf(error).replaceAll(`${order.root}/`, '')
    // The managers store only the start of a cause, so the log gets the whole list of faults.
    if (error instanceof RefusalList) process.stdout.write(`${message}\n`)
    process.stderr.write(message)
    process.exitCode = isCode(error, 'unavailable') ? EXIT_UNAVAILABLE : EXIT_REFUSED
  }
}
