/**
 * CloneGuard keeps a clone of a host out of the swarm. A clone starts neither its agent nor its
 * manager, so it cannot take the node's tasks or its vote. It only tells the managers that it exists
 * (`manager/dispatcher/reported-clones.ts`). `identity/host-marks.ts` recognizes it.
 */
import { hostname, networkInterfaces } from 'node:os'
import { join } from 'node:path'
import type { Log } from '../../lib/log.ts'
import { CLONE_REPORT_MS } from '../../rules/node-reports.ts'
import {
  findCloneSign,
  type HostMarks,
  loadHostMarks,
  readHostMarks,
  saveHostMarks,
} from '../identity/host-marks.ts'
import { type Identity, loadIdentity, transportOf } from '../identity/identity.ts'
import type { KeyVault } from '../identity/key-vault.ts'
import { parseAddress } from '../io/address.ts'
import { CALL_MS, withCa } from '../io/ask-managers.ts'
import type { Config } from '../settings/config.ts'
import { linkOf } from './relocation.ts'

export type CloneGuardOptions = {
  readonly config: Pick<Config, 'stateDirectory' | 'managerAddrs'>
  readonly vault: KeyVault
  readonly log: Log
}

export class CloneGuard {
  readonly #options: CloneGuardOptions
  readonly #path: string
  #clone: { readonly identity: Identity; readonly refusal: string } | undefined
  #reportMs = 0

  constructor(options: CloneGuardOptions) {
    this.#options = options
    this.#path = join(options.vault.folder, 'host.json')
  }

  /** Why this host stays out of the swarm, and what the user can do. */
  get refusal(): string | undefined {
    return this.#clone?.refusal
  }

  /** Returns whether the identity on this disk belongs to another host. */
  detect(): boolean {
    const saved = loadHostMarks(this.#path)
    const identity = saved && loadIdentity(this.#options.vault)
    if (saved === undefined || identity === undefined) return false
    const sign = findCloneSign(saved, this.#read(identity), findLink(identity) !== undefined)
    if (sign === undefined) return false
    const refusal =
      `this host stays out of the swarm, because it is a clone of node ${saved.hostname}: ${sign}. ` +
      'To use it as a new node, run "tsswarm leave --force" here and join again. ' +
      `If the original is gone for good, and this host is to replace it with the data on this disk, remove ${this.#path} and restart the daemon`
    this.#clone = { identity, refusal }
    this.#options.log.error({ reason: refusal }, 'this host is a clone')
    return true
  }

  /** Records that the identity belongs to this host. */
  claim(identity: Identity): void {
    saveHostMarks(this.#path, this.#read(identity))
  }

  forget(): void {
    this.#clone = undefined
  }

  /** Tells the managers of this clone, if that is due. */
  report(monotonicMs: number): void {
    if (this.#clone === undefined || monotonicMs < this.#reportMs) return
    this.#reportMs = monotonicMs + CLONE_REPORT_MS
    const { config, log } = this.#options
    const { identity } = this.#clone
    withCa([...identity.record.managers, ...config.managerAddrs], transportOf(identity), (ca) =>
      ca.reportClone({ hostname: hostname() }, { deadlineMs: CALL_MS }),
    ).catch((error: unknown) => log.debug({ error: String(error) }, 'could not report this clone'))
  }

  #read(identity: Identity): HostMarks {
    const link = findLink(identity) ?? identity.record.advertiseLink
    return readHostMarks(this.#options.config.stateDirectory, link)
  }
}

/** Returns the interface that has the address that the node last advertised. */
function findLink({ record }: Identity): string | undefined {
  return linkOf(parseAddress(record.advertiseAddr, 0).host, networkInterfaces())
}
