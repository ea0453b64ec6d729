/**
 * Parses the short-form mount options of `docker run`: `-v`, `--tmpfs` and `--volumes-from`. Error
 * messages match Docker's.
 */
import { findBytes } from '../../../lib/amount.ts'
import { OWNER_ID_MAX } from '../../../lib/docker/limits.ts'
import { PROPAGATIONS } from '../../../lib/docker/propagation.ts'
import { refusal, type SwarmError } from '../../../lib/errors.ts'
import { trimEndOf } from '../../../lib/trim-end.ts'
import { emptyMount, type Mount } from '../../../proto/gen/specs.ts'
import type { TmpfsOwner } from '../../../proto/gen/standalone.ts'

/** Mount options that set SELinux labels. They have no effect on hosts without SELinux. */
const LABEL_MODES = ['z', 'Z']
/** Docker uses these only on macOS. */
const CONSISTENCIES = ['consistent', 'cached', 'delegated']
/** The options of a tmpfs that go to the runtime as they are. The last one of a kind wins. */
const TMPFS_FLAG =
  /^(?:(?:no)?(?:suid|dev|mand|(?:dir|rel|strict)?atime)|(?:a|dir)?sync|defaults|r?(?:private|shared|slave|unbindable)|size=\d+%|nr_(?:inodes|blocks)=\d+[kmgKMG]?|mpol=[\w:=-]+)$/

/**
 * Parses a mount such as `/host:/data:ro`, `name:/data` or `/data`. For a bind mount (the first
 * form), the node later creates the host folder if it does not exist.
 */
export function parseBind(text: string): Mount {
  const parts = text.split(':')
  const [first = '', second, modes = '', ...rest] = parts
  if (rest.length > 0 || text === '' || (second === '' && parts.length > 1))
    throw refusal(`invalid volume specification: '${text}'`)
  if (second === undefined) return { ...emptyMount, type: 'volume', target: first }
  if (!second.startsWith('/'))
    throw refusal(
      `invalid volume specification: '${text}': invalid mount config for type "bind": invalid mount path: '${second}' mount path must be absolute`,
    )
  const isBind = first.startsWith('/')
  const mount: Mount = {
    ...emptyMount,
    source: first,
    target: second,
    ...(isBind ? { type: 'bind', bindCreateSource: true } : { type: 'volume' }),
  }
  return modes
    .split(',')
    .filter(Boolean)
    .reduce((each, mode) => withMode(each, mode, text), mount)
}

function withMode(mount: Mount, mode: string, text: string): Mount {
  const propagation = PROPAGATIONS.find((each) => each === mode)
  if (mode === 'ro') return { ...mount, readOnly: true }
  if (['rw', ...LABEL_MODES, ...CONSISTENCIES].includes(mode)) return mount
  if (mode === 'nocopy' && mount.type === 'volume') return { ...mount, volumeNoCopy: true }
  if (propagation !== undefined && mount.type === 'bind') return { ...mount, propagation }
  throw refusal(`invalid volume specification: '${text}': invalid mode: ${mode}`)
}

/**
 * Reads a tmpfs mount, such as `/run:size=64m,mode=1777`. `target` is the path in the container,
 * and `options` is the part after the colon.
 */
export function parseTmpfs(target: string, options: string): Mount {
  const mount: Mount = { ...emptyMount, type: 'tmpfs', target }
  const read = options
    .split(',')
    .filter(Boolean)
    .map((option) => parseTmpfsOption(target, option))
  return Object.assign(mount, ...read)
}

/**
 * Reads the options of a tmpfs mount that services lack. Returns undefined if it has none.
 */
export function findTmpfsOwner(target: string, options: string): TmpfsOwner | undefined {
  const flags = options.split(',').filter((option) => TMPFS_FLAG.test(option))
  const owner = { target, uid: 0, gid: 0, flags }
  for (const option of options.split(',')) {
    const [, name, value = ''] = /^(uid|gid)(?:=(.*))?$/s.exec(option) ?? []
    if (name !== 'uid' && name !== 'gid') continue
    if (!/^\d+$/.test(value) || Number(value) > OWNER_ID_MAX) throw invalidTmpfs(target, option)
    owner[name] = Number(value)
  }
  return owner.uid + owner.gid + flags.length === 0 ? undefined : owner
}

function parseTmpfsOption(target: string, option: string): Partial<Mount> {
  if (TMPFS_FLAG.test(option)) return {}
  const [name = '', value = ''] = option.split('=')
  switch (name) {
    case 'ro':
    case 'rw':
      return { readOnly: name === 'ro' }
    case 'exec':
    case 'noexec':
      return { tmpfsExec: name === 'exec' }
    // The tmpfs options `uid` and `gid` are parsed separately, by `findTmpfsOwner`.
    case 'uid':
    case 'gid':
      return {}
    case 'mode':
      if (!/^[0-7]{1,5}$/.test(value)) throw invalidTmpfs(target, option)
      return { tmpfsMode: Number.parseInt(value, 8) }
    case 'size': {
      const tmpfsSizeBytes = findBytes(value)
      if (tmpfsSizeBytes === undefined) throw invalidTmpfs(target, option)
      return { tmpfsSizeBytes: Math.min(tmpfsSizeBytes, Number.MAX_SAFE_INTEGER) }
    }
    default:
      throw invalidTmpfs(target, option)
  }
}

/**
 * Merges a container's explicit mounts with those inherited from its image or other containers. As
 * in Docker, an explicit mount overrides an inherited one with the same target path. Two explicit
 * mounts with the same target are an error.
 */
export function joinMounts<T extends Pick<Mount, 'target'>>(
  own: readonly T[],
  inherited: readonly T[],
): readonly T[] {
  const targets = new Set<string>()
  for (const { target } of own) {
    const key = trimEndOf(target, '/')
    if (targets.has(key)) throw refusal(`Duplicate mount point: ${target}`)
    targets.add(key)
  }
  const others = inherited.filter(({ target }) => {
    const key = trimEndOf(target, '/')
    if (targets.has(key)) return false
    targets.add(key)
    return true
  })
  return [...own, ...others]
}

/**
 * Reads the value of `--volumes-from`, which is the name of a container, optionally followed by
 * `:ro` or `:rw`.
 */
export function parseVolumesFrom(text: string): {
  readonly container: string
  readonly isReadOnly: boolean
} {
  const [container = '', mode = 'rw', ...rest] = text.split(':')
  if (container === '' || rest.length > 0 || !['ro', 'rw', ...LABEL_MODES].includes(mode))
    throw refusal(`invalid VolumesFrom specification: '${text}'`)
  return { container, isReadOnly: mode === 'ro' }
}

function invalidTmpfs(target: string, option: string): SwarmError {
  return refusal(`HostConfig.Tmpfs: invalid tmpfs option "${option}" of ${target}`)
}
