/** Describes this computer's files as a Linux host expects them. Only Windows needs that. */

export const IS_WINDOWS: boolean = process.platform === 'win32'

/** The two backslashes at the start of a network path stay. */
export function withSlashes(path: string): string {
  return IS_WINDOWS ? path.replace(/^\\\\|\\/g, (found) => (found === '\\' ? '/' : found)) : path
}

/** Windows has no bit for programs. As with Docker, each of its files may then be run. */
export function permissionsOf({ mode }: { readonly mode: number }): number {
  return IS_WINDOWS ? (mode & 0o755) | 0o111 : mode & 0o7777
}
