/**
 * Parses CPU lists in the kernel's format, such as `0-3,8`, which pin a container to specific CPUs.
 * Managers refuse malformed lists, and agents check that the CPUs exist on their node.
 */

/** The highest valid CPU number. No kernel supports a higher one. */
const CPU_MAX = 8_191

/** Returns the CPU numbers in the list, or undefined if the list is invalid. */
export function findCpuList(text: string): ReadonlySet<number> | undefined {
  const cpus = new Set<number>()
  for (const part of text.split(',')) {
    const match = /^(\d{1,4})(?:-(\d{1,4}))?$/.exec(part)
    if (match === null) return undefined
    const first = Number(match[1])
    const last = Number(match[2] ?? first)
    if (last < first || last > CPU_MAX) return undefined
    for (let cpu = first; cpu <= last; cpu++) cpus.add(cpu)
  }
  return cpus
}
