/** Reads what the kernel counts for a block device. */
import { readText } from '../../../lib/io/read-text.ts'

/** Returns the folder in /sys of the device with this number. Not every file system has one. */
export function toDeviceFolder(device: number): string {
  return `/sys/dev/block/${(device >>> 8) & 0xfff}:${(device & 0xff) | ((device >>> 12) & 0xfff00)}`
}

/**
 * Returns a text that changes with each request that ends. It is empty if no request waits, and
 * undefined if there is no such device.
 */
export function readProgress(folder: string | undefined): string | undefined {
  const [reads, , , , writes, , , , waiting] = readFields(folder)
  if (waiting === undefined) return undefined
  return Number(waiting) > 0 ? `${reads} ${writes}` : ''
}

/** A flush does not change this number. */
export function readWrittenSectors(folder: string): number {
  return Number(readFields(folder)[6])
}

function readFields(folder: string | undefined): readonly string[] {
  return readText(`${folder}/stat`).trim().split(/\s+/)
}
