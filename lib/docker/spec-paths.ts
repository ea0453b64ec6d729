/** Holds the paths of the parts of a service spec in Docker's JSON, for `at` and `setAt`. */

export const CONTAINER: readonly string[] = ['TaskTemplate', 'ContainerSpec']
export const IMAGE: readonly string[] = [...CONTAINER, 'Image']
export const PRIVILEGES: readonly string[] = [...CONTAINER, 'Privileges']
export const NETWORKS: readonly string[] = ['TaskTemplate', 'Networks']
export const PLACEMENT: readonly string[] = ['TaskTemplate', 'Placement']
export const PLATFORMS: readonly string[] = [...PLACEMENT, 'Platforms']
export const RESOURCES: readonly string[] = ['TaskTemplate', 'Resources']
export const RESTART: readonly string[] = ['TaskTemplate', 'RestartPolicy']
