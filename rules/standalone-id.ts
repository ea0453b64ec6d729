/**
 * Distinguishes `docker run` containers from service task containers by their ids. Both kinds run
 * in the same containerd, so a restarted daemon needs a way to tell them apart. As in Docker, a
 * `docker run` container's id has 64 hexadecimal digits. Task ids are shorter (`lib/id.ts`).
 */
const ID = /^[0-9a-f]{64}$/
export const STANDALONE_ID_BYTES = 32

export function isStandaloneId(id: string): boolean {
  return ID.test(id)
}
