/**
 * Reads and writes the file that describes a container's log driver, in the container's log folder.
 * The file holds the driver, its options, and the container metadata that goes into log messages.
 * Environment variables and labels are stored only if the options select them.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { replaceFile } from '../../../lib/io/safe-file.ts'
import type { LogDriver } from '../../../proto/gen/specs.ts'
import type { ShippedSource } from './shipped-line.ts'

export const DRIVER_FILE = 'driver.json'

export type DriverFile = {
  readonly driver: LogDriver
  readonly source: ShippedSource
}

export function writeDriverFile(folder: string, { driver, source }: DriverFile): void {
  const text = JSON.stringify({
    driver: { ...driver, options: [...driver.options] },
    source: { ...source, attributes: [...source.attributes] },
  })
  replaceFile(join(folder, DRIVER_FILE), text)
}

/**
 * Returns the description of the container's log driver. Returns undefined if the file is missing
 * or cannot be parsed.
 */
export function readDriverFile(folder: string): DriverFile | undefined {
  try {
    const { driver, source } = JSON.parse(readFileSync(join(folder, DRIVER_FILE), 'utf8'))
    return {
      driver: { ...driver, options: new Map(driver.options) },
      source: { ...source, attributes: new Map(source.attributes) },
    }
  } catch {
    return undefined
  }
}
