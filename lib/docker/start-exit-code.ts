/** Derives an exit code from the error of a container that could not start, as Docker does. */

/**
 * Returns 127 if the message says that the program is missing, and 126 if it cannot be executed.
 * Returns undefined for any other message.
 */
export function findStartExitCode(message: string): number | undefined {
  if (/executable file not found|no such file or directory/i.test(message)) return 127
  return /permission denied|is a directory/i.test(message) ? 126 : undefined
}
