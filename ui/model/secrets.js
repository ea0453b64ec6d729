/** Names the secrets that forms create. */

/** @typedef {{ name: string, text: string }} NewSecret */

/** Leaves room for a purpose and a number within the 64 characters of a name. */
const OWNER_LENGTH_MAX = 44

/**
 * Returns a name that is not taken. A form never overwrites a secret, because it may hold the only
 * password of older backups.
 * @param {Iterable<{ Name: string }>} secrets @param {string} owner @param {string} purpose
 */
export function chooseSecretName(secrets, owner, purpose) {
  const taken = new Set([...secrets].map(({ Name }) => Name.toLowerCase()))
  const first = `${owner.slice(0, OWNER_LENGTH_MAX)}_${purpose}`
  for (let number = 1; ; number += 1) {
    const name = number === 1 ? first : `${first}-${number}`
    if (!taken.has(name.toLowerCase())) return name
  }
}

/** Joins the parts of a secret that are not blank, such as a key and a certificate. @param {string[]} parts */
export function joinParts(...parts) {
  return parts.map((part) => part.trim() && `${part.trim()}\n`).join('')
}
