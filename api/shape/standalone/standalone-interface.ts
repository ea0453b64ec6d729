/**
 * Reads the settings that a user can choose for one network interface of a standalone container:
 * the MAC address and link-local addresses. `standalone-request.ts` reads the rest of the request.
 */
import { findHostAddress } from '../../../lib/cidr.ts'
import { refusal } from '../../../lib/errors.ts'
import { findMac } from '../../../lib/mac.ts'
import { list, refine, type Shape, text } from '../shape.ts'

/**
 * The maximum number of link-local addresses per container interface. The node records these
 * addresses in a Linux interface alias, a short text label with room for only a few of them.
 */
const LINK_LOCAL_MAX = 4
/** Matches a link-local address (169.254.0.0/16 or fe80::/10) in its shortest form. */
const LINK_LOCAL = /^(?:169\.254\.|fe[89ab][0-9a-f]:)/
/**
 * Matches the MAC addresses that an interface cannot have: the all-zero address and multicast
 * addresses. A multicast address has an odd first byte.
 */
const UNUSABLE_MAC = /^(?:.[13579bdf]|[0:]+$)/

/** A MAC address. It is stored in lowercase with colons. */
export const macAddress: Shape<string> = refine(text, (given, path) => {
  const mac = given === '' ? '' : findMac(given)
  if (mac !== undefined && !UNUSABLE_MAC.test(mac)) return mac
  throw refusal(
    `${path}: invalid MAC address ${given}, use a unicast address like 02:00:00:00:00:01`,
  )
})

const linkLocalAddress: Shape<string> = refine(text, (given, path) => {
  const address = findHostAddress(given)
  if (address !== undefined && LINK_LOCAL.test(address)) return address
  throw refusal(
    `${path}: invalid link local IP address: ${given}, use one in 169.254.0.0/16 or fe80::/10`,
  )
})

export const linkLocalAddresses: Shape<readonly string[]> = refine(
  list(linkLocalAddress),
  (given, path) => {
    const addresses = [...new Set(given)]
    if (addresses.length <= LINK_LOCAL_MAX) return addresses
    throw refusal(
      `${path}: too many addresses (${addresses.length}), use at most ${LINK_LOCAL_MAX}`,
    )
  },
)
