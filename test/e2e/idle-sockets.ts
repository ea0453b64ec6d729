/** Holds idle connections to the ports of a test cluster's managers. */

/**
 * A script that holds many idle connections to the managers and reopens any that close. It prints a
 * line once all of them are open at the same time.
 */
const SCRIPT = `const [addresses, ports, count] = JSON.parse(process.argv[1])
  let left = addresses.length * ports.length * count
  const open = (host, port) => {
    let isFirst = true
    const dial = () => {
      const socket = require('net').connect(port, host, () => {
        if (isFirst && --left === 0) console.log('ready')
        isFirst = false
      })
      socket.on('error', () => {}).on('close', () => setTimeout(dial, 100)).resume()
    }
    dial()
  }
  for (const host of addresses) for (const port of ports) for (let i = 0; i < count; i++) open(host, port)`

/** Returns the command that holds `count` connections to each port of each address. */
export function formatIdleCommand(
  addresses: readonly string[],
  ports: readonly number[],
  count: number,
): readonly [string, ...string[]] {
  return [process.execPath, '-e', SCRIPT, JSON.stringify([addresses, ports, count])]
}
