/**
 * Tells the host on which a node has run from a clone of it (docs/disasters.md). The daemon saves
 * marks that a reboot keeps and a copy of the disk does not. `membership/clone-guard.ts` acts on them.
 */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { hostname, networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { isEqual } from '../../lib/equal.ts'
import { readText } from '../../lib/io/read-text.ts'
import { writeFileSafely } from '../../lib/io/safe-file.ts'
import { Fields } from '../../lib/json/json-fields.ts'
import { isNoSpace } from '../io/disk-space.ts'

export type HostMarks = {
  /** The machine's UUID, and the built-in addresses of its network cards. */
  readonly hardware: readonly string[]
  /** The inode of the state directory. */
  readonly folder: string
  readonly hostname: string
  /** The MAC address of the interface that the node advertises. Empty while that is down. */
  readonly mac: string
}

export function readHostMarks(stateDirectory: string, link: string): HostMarks {
  return {
    hardware: readHardware('/sys/class'),
    folder: String(statSync(stateDirectory, { bigint: true }).ino),
    hostname: hostname(),
    mac: networkInterfaces()[link]?.[0]?.mac ?? '',
  }
}

/** Leaves out virtual interfaces and random addresses, which can change at each boot. */
export function readHardware(classes: string): readonly string[] {
  const net = join(classes, 'net')
  const cards = (existsSync(net) ? readdirSync(net) : [])
    .map((name) => join(net, name))
    .filter((card) => existsSync(join(card, 'device')))
    .filter((card) => readText(join(card, 'addr_assign_type')).trim() === '0')
  return [join(classes, 'dmi/id/product_uuid'), ...cards.map((card) => join(card, 'address'))]
    .map((path) => readText(path).trim().toLowerCase())
    .filter((mark) => !/^[0f:-]*$/.test(mark))
}

/**
 * Says what shows that this is another host, if anything does. No single change is enough, because
 * a host can get a new card, disk, name or address.
 */
export function findCloneSign(
  saved: HostMarks,
  now: HostMarks,
  hasAddress: boolean,
): string | undefined {
  const isKnown = saved.hardware.length > 0 && now.hardware.length > 0
  if (isKnown && !now.hardware.some((mark) => saved.hardware.includes(mark)))
    return 'its hardware is different'
  if (hasAddress) return undefined
  if (saved.folder !== now.folder)
    return 'its state directory is a copy, and its address is different'
  const isOtherLink = saved.mac !== '' && now.mac !== '' && saved.mac !== now.mac
  return isOtherLink && saved.hostname !== now.hostname
    ? 'its name, its network interface and its address are different'
    : undefined
}

/** A missing or damaged file proves nothing, so it gives undefined. */
export function loadHostMarks(path: string): HostMarks | undefined {
  try {
    const fields = new Fields(JSON.parse(readText(path)))
    return {
      hardware: fields.texts('hardware'),
      folder: fields.text('folder'),
      hostname: fields.text('hostname'),
      mac: fields.text('mac'),
    }
  } catch {
    return undefined
  }
}

/** Does nothing on a full disk, where the daemon must still start. */
export function saveHostMarks(path: string, marks: HostMarks): void {
  if (isEqual(marks, loadHostMarks(path))) return
  try {
    writeFileSafely(path, `${JSON.stringify(marks, undefined, 2)}\n`)
  } catch (error) {
    if (!isNoSpace(error)) throw error
  }
}
