/**
 * Keeps rclone's volume plugin from losing a task's last writes. With its cache on, rclone uploads
 * a file five seconds after it was closed, and an unmount does not wait for that.
 */
import type { ContainerSpec } from '../../proto/gen/specs.ts'
import { driverOf } from '../volume-options.ts'

type Options = ReadonlyMap<string, string>

const DRIVER = /rclone/i
/** rclone takes all of these spellings. */
const DELAY_OPTION = /^(?:--)?vfs[-_]write[-_]back$/i
const NO_DELAY = /^[0.]+[a-z]*$/

/**
 * Returns the options with which a plugin creates the volume. The cache mode does not matter,
 * because a flag of the plugin itself can turn the cache on.
 */
export function withoutUploadDelay(options: Options): Options {
  if (!DRIVER.test(driverOf(options)) || findDelay(options) !== undefined) return options
  return new Map(options).set('vfs_write_back', '0s')
}

/** Returns a warning for each mount whose own options delay the uploads. */
export function listUploadWarnings(container: ContainerSpec | undefined): readonly string[] {
  return (container?.mounts ?? []).flatMap(({ source, target, volumeOptions }) => {
    const delay = findDelay(volumeOptions)
    if (delay === undefined || NO_DELAY.test(delay) || !DRIVER.test(driverOf(volumeOptions)))
      return []
    return `volume ${source || target} sets vfs_write_back, so rclone's cache can lose the last writes when a container stops or moves: use a volume without this option`
  })
}

function findDelay(options: Options): string | undefined {
  return [...options].find(([name]) => DELAY_OPTION.test(name))?.[1]
}
