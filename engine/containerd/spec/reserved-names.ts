/**
 * Decides which names of users' labels and annotations may reach containerd and runc. These programs
 * run as root and take some names as instructions, and tsswarm keeps a container's state in labels
 * too. `engine/containerd/labels.ts` and `spec.ts` apply the rules to new containers, and
 * `migrations/containerd/clean-records.ts` applies them to existing ones.
 */

/**
 * The namespaces that containerd, its shims and plugins, runc, crun, systemd, CRIU or tsswarm read.
 */
const NAMESPACES: readonly string[] = [
  ...['containerd.io', 'io.containerd', 'io.cri-containerd', 'io.kubernetes.cri', 'nerdctl'],
  ...['org.opencontainers.runc', 'org.systemd', 'org.criu', 'run.oci', 'module.wasm.image'],
  ...['cdi.k8s.io', 'io.tsswarm', 'com.docker.swarm'],
]
/** Programs that are built on containerd write their instructions as `DOMAIN/NAME`. */
const PLAIN_LABEL = /^[A-Za-z0-9][\w.-]*$/

/** Whether a user's label may be copied to containerd's labels, where other tools can read it. */
export function isPlainLabel(name: string): boolean {
  return PLAIN_LABEL.test(name) && !isReserved(name)
}

/** Whether a user's annotation may be passed to runc. */
export function isPlainAnnotation(name: string): boolean {
  // runc keeps annotations in a list of `NAME=VALUE`, along with the path of the container's bundle.
  return name !== 'bundle' && !name.includes('=') && !isReserved(name)
}

function isReserved(name: string): boolean {
  const dotted = `${name.toLowerCase().replaceAll('/', '.')}.`
  return NAMESPACES.some((namespace) => dotted.startsWith(`${namespace}.`))
}
