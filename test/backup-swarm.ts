/**
 * A `CheckpointSwarm` with a repository. Its nodes keep snapshots for sets, store nothing for an
 * unchanged volume, and choose backups by the real rules.
 */
import { sortOldNodes } from '../manager/restore/old-nodes.ts'
import { listRestoreChanges } from '../manager/restore/restored-state.ts'
import { emptyBackupFacts, emptyBackupOwner, emptyStackMarks } from '../proto/gen/backups.ts'
import type { VolumeSupport } from '../proto/gen/objects.ts'
import type { VolumeOrder, VolumeReport } from '../proto/gen/volumes.ts'
import type { MarkedBackup } from '../rules/data/backup-choice.ts'
import { chooseFitting } from '../rules/data/backup-sets.ts'
import { CheckpointSwarm, SUPPORT } from './checkpoint-swarm.ts'
import { volumeNode } from './volume-swarm.ts'

export type Stored = MarkedBackup & { readonly name: string; readonly data: string }

export class BackupSwarm extends CheckpointSwarm {
  readonly repository: Stored[] = []
  /** The volumes whose backups fail when they store their files. */
  readonly unsaved: Set<string> = new Set()
  /** The nodes report this as the instant of a snapshot that no checkpoint has fixed. */
  pauseId = ''
  /** Is called after a node has stored a backup. */
  onStored: () => void = () => undefined
  readonly #snapshots = new Map<string, { readonly data: string; readonly pointId: string }>()
  readonly #restored = new Map<string, string>()

  constructor(support: Partial<VolumeSupport> = SUPPORT) {
    super({ ...support, backupSets: true })
    this.protect()
    const { watch } = this
    this.watch = (before, after) => {
      watch?.(before, after)
      for (const { id, name, epoch } of after.volumes.list())
        if (before.volumes.get(id)?.operation?.epoch === epoch && this.#restored.has(name))
          this.data.set(name, this.#restored.get(name) ?? '')
    }
  }

  backUp(name: string): void {
    this.ask({ kind: 'backup', backup: { settings: undefined, startAgain: false } }, name)
  }

  /** Loses all nodes, and restores the present state on the node `new`. */
  lose(): void {
    const { view } = this
    const host = volumeNode('new', { ...SUPPORT, backupSets: true })
    const changes = listRestoreChanges(view, host, sortOldNodes(view, host, []), this.wallMs)
    this.changeLeader()
    this.starts.length = 0
    this.write(changes)
  }

  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    const { name, kind, checkpoint } = order
    const setId = this.orders(nodeId).homes.find((home) => home.name === name)?.backupSetId
    if (checkpoint?.step === 'hold' && setId) this.#fix(name, setId, checkpoint.checkpointId)
    const result = kind === 'backup' ? this.#save(order) : kind === 'restore' && this.#fetch(order)
    super.finish(nodeId, order, { ...result, ...said })
    if (kind === 'backup' && order.backupPart?.stage === 'sending') this.onStored()
  }

  #fix(name: string, setId: string, pointId = this.pauseId) {
    const snapshot = { data: this.data.get(name) ?? '', pointId }
    return setId ? this.#snapshots.getOrInsert(`${name} ${setId}`, snapshot) : snapshot
  }

  #save({ name, backupPart, owner = emptyBackupOwner }: VolumeOrder): Partial<VolumeReport> {
    const stack = backupPart?.marks ?? emptyStackMarks
    const { data, pointId } = this.#fix(name, stack.setId)
    if (backupPart?.stage === 'comparing') {
      const last = this.repository.findLast((each) => each.name === name)
      const snapshot = last?.data === data && last.stack?.code === stack.code ? last.id : ''
      return { snapshot, facts: { ...emptyBackupFacts, stack: { ...emptyStackMarks, pointId } } }
    }
    if (this.unsaved.has(name)) return { state: 'failed', error: 'it is unreadable' }
    const earlierId = stack.members.get(owner.volumeId)
    const id = earlierId || this.repository.length.toString(16).padStart(8, '0')
    const made = { wallMs: this.wallMs, method: 'snapshot', isEmpty: false, stack } as const
    if (!earlierId) this.repository.push({ ...made, id, name, data, owner })
    return { snapshot: id, facts: { ...emptyBackupFacts, ...made } }
  }

  #fetch({ name, snapshot, terms }: VolumeOrder): Partial<VolumeReport> {
    const all = this.repository.filter(
      (each) => each.name === name || terms?.stack?.partners.has(each.owner.volumeId),
    )
    const chosen = chooseFitting(all, { repository: '/b', name, snapshot, terms })
    if (typeof chosen === 'string') return { state: 'failed', error: chosen }
    const { backup, marks: stack, newerWallMs } = chosen
    this.#restored.set(name, backup.data)
    const facts = { ...emptyBackupFacts, wallMs: backup.wallMs, stack, newerWallMs }
    return { snapshot: backup.id, facts }
  }
}
