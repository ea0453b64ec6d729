/**
 * Removes given characters from the end of a string in linear time. A regular expression such as
 * `/\/+$/` takes quadratic time, because it tries every slash as the start of a match. With a
 * million slashes, that takes minutes.
 */

/** Removes all trailing characters that occur in `letters`. */
export function trimEndOf(text: string, letters: string): string {
  let end = text.length
  while (end > 0 && letters.includes(text.charAt(end - 1))) end -= 1
  return text.slice(0, end)
}
