/** Knows the paths that every host has, and that hold no data of a service. */

const SYSTEM_PATHS = [
  /^\/(?:etc|var|var\/log|tmp|usr)?$|\.sock(?:et)?$/,
  /^\/(?:dev|proc|sys|run|boot|s?bin|lib(?:64)?|usr\/(?:s?bin|lib|share\/zoneinfo))(?:\/|$)/,
  /^\/var\/(?:run|lib\/(?:docker|containerd|tsswarm))(?:\/|$)/,
  /^\/etc\/(?:localtime|timezone|hosts|hostname|resolv\.conf|machine-id|passwd|group|ssl\/certs)$/,
]

/** The path must be absolute and clean. */
export function isSystemPath(path: string): boolean {
  return SYSTEM_PATHS.some((each) => each.test(path))
}
