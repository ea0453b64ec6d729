/**
 * MemberLists asks other managers for their lists of Raft members, and passes the answers to the
 * consensus thread. It asks at the manager addresses that this node knows, never at the address
 * of the unknown sender, which would only confirm itself.
 */

import type { Log } from '../../lib/log.ts'
import type { ConsensusInput } from '../../manager/consensus/consensus-interface.ts'
import { controlService, type RaftMembers } from '../../proto/gen/control.ts'
import { newChannel, newClient } from '../../proto/grpc.ts'
import { credentialsOf, MANAGER_SERVER_NAME, type TransportIdentity } from '../io/node-tls.ts'
import { toDialAddress } from '../io/own-address.ts'

const DEADLINE_MS = 2_000

export type MemberListsOptions = {
  readonly raftId: number
  /** The generation number of this manager's Raft group. Lists of other groups are ignored. */
  readonly epoch: number
  readonly identity: () => TransportIdentity
  /** Returns the addresses of the other managers that this node knows. */
  readonly listManagers: () => readonly string[]
  readonly onAnswer: (input: ConsensusInput) => void
  readonly log: Log
}

export class MemberLists {
  readonly #options: MemberListsOptions
  /** The addresses whose answer is outstanding. */
  readonly #asked = new Set<string>()

  constructor(options: MemberListsOptions) {
    this.#options = options
  }

  /** Asks all known managers at once, in the background. */
  ask(): void {
    for (const addr of this.#options.listManagers())
      if (!this.#asked.has(addr)) void this.#askAt(addr)
  }

  async #askAt(addr: string): Promise<void> {
    const { epoch, onAnswer, log } = this.#options
    this.#asked.add(addr)
    try {
      const list = await this.#fetch(addr)
      if (list?.epoch === epoch) onAnswer({ kind: 'member-list', list })
    } catch (error) {
      log.debug({ addr, error: String(error) }, 'could not get a list of members')
    } finally {
      this.#asked.delete(addr)
    }
  }

  async #fetch(addr: string): Promise<RaftMembers | undefined> {
    const { raftId, identity } = this.#options
    const credentials = credentialsOf(identity(), MANAGER_SERVER_NAME)
    const channel = newChannel(toDialAddress(addr), { credentials })
    try {
      const client = newClient(channel, controlService)
      return (await client.probe({ raftId }, { deadlineMs: DEADLINE_MS })).raftMembers
    } finally {
      channel.close()
    }
  }
}
