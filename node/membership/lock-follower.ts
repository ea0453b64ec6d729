/**
 * LockFollower applies the swarm's autolock setting to this manager's secrets on disk
 * (docs/certificates.md). Whenever the setting changes, it encrypts them with the unlock key, or
 * decrypts them if autolock was turned off. `node/identity/key-vault.ts` does the encryption.
 */
import type { Log } from '../../lib/log.ts'
import { getUnlockKey } from '../../manager/model/keys/unlock-key.ts'
import type { View } from '../../manager/store/view.ts'
import { addDataKey, loadDataKeys } from '../identity/data-keys.ts'
import type { KeyVault } from '../identity/key-vault.ts'
import type { ManagerRole } from '../manager/manager-role.ts'

export type LockFollowerOptions = {
  readonly vault: KeyVault
  readonly log: Log
  /** Returns the manager that runs on this node, or undefined on a worker. */
  readonly manager: () => ManagerRole | undefined
}

export class LockFollower {
  readonly #options: LockFollowerOptions
  /**
   * The manager running on this node, which supplies the autolock setting. Undefined until it has
   * caught up with the leader.
   */
  #followed: ManagerRole | undefined

  constructor(options: LockFollowerOptions) {
    this.#options = options
  }

  /**
   * Starts applying the cluster's autolock setting to this node. The setting on disk might be
   * stale, so this method first waits for the local manager to catch up. Throws if there is no
   * leader, and the caller must then retry. After one success, further calls do nothing.
   */
  async begin(role: ManagerRole): Promise<void> {
    if (role === this.#followed) return
    const view = await role.shell.read()
    if (this.#options.manager() !== role) return
    this.#followed = role
    this.follow(view)
  }

  /**
   * Encrypts this node's keys on disk if `view` has autolock enabled, and otherwise decrypts them.
   * Does nothing until this manager has caught up with the leader.
   */
  follow(view: View): void {
    const { vault, log, manager } = this.#options
    const role = manager()
    if (role === undefined || role !== this.#followed || view.clusters.size === 0) return
    const wasOpen = !vault.isSealed
    const key = getUnlockKey(view)
    if (!vault.setLock(key)) return
    log.info({ isLocked: key !== undefined }, 'rewrote the keys on disk after an autolock change')
    if (!wasOpen) return
    // Rotate the Raft log's encryption key. Until autolock was turned on, the old key was stored
    // unencrypted, so someone may have copied it.
    vault.write('raft.key', addDataKey(vault.loadKey('raft.key')))
    role.setDataKeys(loadDataKeys(vault))
  }
}
