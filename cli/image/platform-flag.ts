/** The `--platform` flag of the commands that work with one variant of an image, or with several. */
import type { FlagSpec, Flags } from '../command.ts'

export const PLATFORM_FLAG: FlagSpec = {
  flags: '--platform <PLATFORM>',
  help: 'Platform of the image, such as linux/arm64',
}

export const PLATFORMS_FLAG: FlagSpec = {
  flags: '--platform <PLATFORM>',
  help: 'Only include these platforms, such as linux/amd64,linux/arm64',
  isList: true,
}

export function readPlatforms(flags: Flags): readonly string[] {
  return flags.list('platform').flatMap((text) => text.split(','))
}
