/**
 * Computes a line diff of two texts from their longest common subsequence. It is only suitable for
 * small inputs, because memory use is proportional to the product of their lengths.
 */

/**
 * Returns a line diff. A line that is only in `expected` starts with `-`, a line that is only in
 * `actual` starts with `+`, and common lines are unchanged.
 */
export function diffLines(expected: string, actual: string): string {
  const a = expected.replace(/\n$/, '').split('\n')
  const b = actual.replace(/\n$/, '').split('\n')
  const common = longestCommon(a, b)
  let text = ''
  let i = 0
  let j = 0
  while (i < a.length || j < b.length) {
    const isCommon = i < a.length && j < b.length && a[i] === b[j]
    if (isCommon) {
      text += `   ${a[i]}\n`
      i++
      j++
    } else if (i < a.length && (j >= b.length || common(i + 1, j) >= common(i, j + 1))) {
      text += ` - ${a[i++]}\n`
    } else {
      text += ` + ${b[j++]}\n`
    }
  }
  return text
}

/**
 * Builds the table of longest common subsequences, and returns a lookup function. For `(i, j)`, it
 * gives the length of the longest common subsequence of `a.slice(i)` and `b.slice(j)`.
 */
function longestCommon(
  a: readonly string[],
  b: readonly string[],
): (i: number, j: number) => number {
  const width = b.length + 1
  const lengths = new Uint32Array((a.length + 1) * width)
  const at = (i: number, j: number): number => lengths[i * width + j] ?? 0
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      lengths[i * width + j] =
        a[i] === b[j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1))
    }
  }
  return at
}
