/** The networks that every node has. Their IDs are their names. */

/** Whether this is the name and ID of a network that every node has. */
export function isPredefinedNetwork(id: string): boolean {
  return ['bridge', 'host', 'none'].includes(id)
}

/** Whether the text is a network's ID or its start. A name cannot be shortened like that. */
export function matchesNetworkId(id: string, text: string): boolean {
  return isPredefinedNetwork(id) ? id === text : id.startsWith(text)
}
