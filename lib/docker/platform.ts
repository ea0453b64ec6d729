/**
 * Parses, normalises and matches platforms, such as `linux/arm64/v8`. One platform has several
 * spellings, so other files never compare platforms as text. The rules are those of containerd,
 * which Docker and BuildKit use too.
 */
import { SwarmError } from '../errors.ts'

/**
 * A platform in the notation of images: an architecture such as amd64 or arm, and a variant such as
 * v7. The variant is the lowest processor level that an image needs, or the highest that a host has.
 */
export type ImagePlatform = {
  readonly os: string
  readonly architecture: string
  readonly variant: string
}

/** The names that kernels, Debian and Node.js have for architectures, and what images call them. */
const ALIASES: readonly (readonly [RegExp, string])[] = [
  [/^(?:x86[_-]64|x64)$/, 'amd64'],
  [/^(?:i[3-6]86|x86|ia32)$/, '386'],
  [/^aarch64$/, 'arm64'],
  [/^armhf$/, 'arm/v7'],
  [/^armel$/, 'arm/v6'],
  [/^armv(\d).*$/, 'arm/v$1'],
  [/^loongarch64$/, 'loong64'],
]
const SYSTEMS =
  /^(?:linux|windows|darwin|macos|(?:free|net|open)bsd|dragonfly|solaris|illumos|aix|zos|android|ios|hurd|plan9|js)$/
const ARCHITECTURES =
  /^(?:amd64|386|arm(?:64)?(?:be)?|ppc(?:64(?:le)?)?|mips(?:64)?(?:le)?|riscv(?:64)?|s390x?|sparc(?:64)?|loong64|wasm)$/
/** The system may have a version in brackets, which only matters on Windows. */
const PLATFORM = /^([\w.-]+)(?:\([\w.-]*\))?(?:\/([\w.-]+)(?:\/([\w.-]+))?)?$/
/** The variant that an image without a variant needs. */
const DEFAULT_VARIANTS: ReadonlyMap<string, string> = new Map([
  ['amd64', 'v1'],
  ['arm64', 'v8'],
  ['arm', 'v7'],
])
/** The 32-bit platform that a 64-bit processor runs too. */
const NARROWER: ReadonlyMap<string, Omit<ImagePlatform, 'os'>> = new Map([
  ['amd64', { architecture: '386', variant: '' }],
  ['arm64', { architecture: 'arm', variant: 'v8' }],
])
/** Every level of the host's own architecture ranks before the 32-bit platform. */
const NARROWER_RANK = 1_000

/**
 * Parses and normalises `OS/ARCH[/VARIANT]`. If the text is only a system or only an architecture,
 * the other part comes from `host`. Throws `invalid-argument` if the text is no platform.
 */
export function parsePlatform(text: string, host: Omit<ImagePlatform, 'variant'>): ImagePlatform {
  const [, first, architecture, variant = ''] = PLATFORM.exec(text.toLowerCase()) ?? []
  const refusal = (reason: string): SwarmError =>
    new SwarmError(
      'invalid-argument',
      `invalid platform "${text}": ${reason}, use OS/ARCH[/VARIANT] such as linux/amd64`,
    )
  if (first === undefined) throw refusal('it has the wrong form')
  if (architecture !== undefined) return normalizePlatform({ os: first, architecture, variant })
  if (SYSTEMS.test(first)) return normalizePlatform({ os: first, architecture: host.architecture })
  const platform = normalizePlatform({ os: host.os, architecture: first })
  if (ARCHITECTURES.test(platform.architecture)) return platform
  throw refusal('unknown operating system or architecture')
}

/** Returns `OS/ARCH[/VARIANT]`. */
export function formatPlatform({ os, architecture, variant }: ImagePlatform): string {
  return [os, architecture, variant].filter((part) => part !== '').join('/')
}

/**
 * Returns the standard spelling. For example, `x86_64` becomes `amd64`, `arm64/v8` becomes `arm64`,
 * and `arm` becomes `arm/v7`. It also accepts the platform of a node, which has no variant.
 */
export function normalizePlatform(
  platform: Omit<ImagePlatform, 'variant'> & { readonly variant?: string },
): ImagePlatform {
  const os = platform.os.toLowerCase().replace(/^macos$/, 'darwin')
  const given = platform.architecture.toLowerCase()
  const alias = ALIASES.find(([pattern]) => pattern.test(given))
  const [architecture = '', implied = ''] = (alias ? given.replace(...alias) : given).split('/')
  const stated = implied || (platform.variant ?? '').toLowerCase()
  const usual = DEFAULT_VARIANTS.get(architecture)
  if (usual === undefined) return { os, architecture, variant: stated }
  const variant = stated.replace(/^(?=\d)/, 'v').replace(/\.0$/, '') || usual
  return { os, architecture, variant: variant === usual && architecture !== 'arm' ? '' : variant }
}

/** Returns the name that images have for an architecture, such as `amd64` for `x86_64`. */
export function normalizeArchitecture(architecture: string): string {
  return normalizePlatform({ os: '', architecture }).architecture
}

/** Returns the platform that a host builds for: its own, without the level of a 64-bit processor. */
export function baselineOf(host: ImagePlatform): ImagePlatform {
  const platform = normalizePlatform(host)
  return NARROWER.has(platform.architecture) ? { ...platform, variant: '' } : platform
}

/** Whether both are spellings of one platform. */
export function isSamePlatform(left: ImagePlatform, right: ImagePlatform): boolean {
  return formatPlatform(normalizePlatform(left)) === formatPlatform(normalizePlatform(right))
}

/**
 * Whether a host runs an image. It runs its own level, all lower levels, its 32-bit platform, and
 * images that name no platform. Docker also checks `--platform` this way, with that as the host.
 */
export function runsOn(image: ImagePlatform, host: ImagePlatform): boolean {
  return image.architecture === '' || rankOn(image, host) !== undefined
}

/** Returns the entries that the host runs, with the closest match first. */
export function listRunnable<Entry extends { readonly platform: ImagePlatform | undefined }>(
  entries: readonly Entry[],
  host: ImagePlatform,
): readonly Entry[] {
  return entries
    .flatMap((entry) => {
      const rank = entry.platform && rankOn(entry.platform, host)
      return rank === undefined ? [] : [{ entry, rank }]
    })
    .sort((left, right) => left.rank - right.rank)
    .map(({ entry }) => entry)
}

/** Returns how far an image is below the host's level, or undefined if the host cannot run it. */
function rankOn(imagePlatform: ImagePlatform, hostPlatform: ImagePlatform): number | undefined {
  const image = normalizePlatform(imagePlatform)
  const host = normalizePlatform(hostPlatform)
  if (image.os !== '' && image.os !== host.os) return undefined
  if (image.architecture !== host.architecture) {
    const narrower = NARROWER.get(host.architecture)
    const rank = narrower && rankOn(image, { ...narrower, os: host.os })
    return rank === undefined ? undefined : NARROWER_RANK + rank
  }
  if (image.variant === host.variant) return 0
  const rank = levelOf(host) - levelOf(image)
  return rank >= 0 ? rank : undefined
}

/** Returns a number such as 8.2 for `v8.2`, or NaN for a variant that is no level. */
function levelOf({ architecture, variant }: ImagePlatform): number {
  return Number(/^v(\d(?:\.\d)?)$/.exec(variant || (DEFAULT_VARIANTS.get(architecture) ?? ''))?.[1])
}

/** The processor flags that the levels v2, v3 and v4 of amd64 add, as Linux names them. */
const AMD64_LEVELS: readonly (readonly string[])[] = [
  ['cx16', 'lahf_lm', 'pni', 'popcnt', 'sse4_1', 'sse4_2', 'ssse3'],
  ['abm', 'avx', 'avx2', 'bmi1', 'bmi2', 'f16c', 'fma', 'movbe', 'xsave'],
  ['avx512bw', 'avx512cd', 'avx512dq', 'avx512f', 'avx512vl'],
]

/** Returns a Linux host's platform with its processor's level. `cpuInfo` is `/proc/cpuinfo`. */
export function parseHostPlatform(architecture: string, cpuInfo: string): ImagePlatform {
  const platform = normalizePlatform({ os: 'linux', architecture })
  if (platform.architecture !== 'amd64') return platform
  const flags = new Set(/^flags\s*:(.*)$/m.exec(cpuInfo)?.[1]?.split(' '))
  const lacking = AMD64_LEVELS.findIndex((level) => !level.every((flag) => flags.has(flag)))
  const level = 1 + (lacking < 0 ? AMD64_LEVELS.length : lacking)
  return normalizePlatform({ ...platform, variant: `v${level}` })
}
