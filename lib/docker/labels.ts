/** Names the labels that Docker puts on the objects of a stack and on the containers of tasks. */

/** Docker's stack name label. Every object in a stack has it. */
export const STACK_LABEL = 'com.docker.stack.namespace'
/** The Docker label that holds a service's image as written in the Compose file. */
export const STACK_IMAGE_LABEL = 'com.docker.stack.image'

export const NODE_ID_LABEL = 'com.docker.swarm.node.id'
export const SERVICE_ID_LABEL = 'com.docker.swarm.service.id'
export const SERVICE_NAME_LABEL = 'com.docker.swarm.service.name'
/** This label marks the container of a task. Its value is empty. */
export const TASK_LABEL = 'com.docker.swarm.task'
export const TASK_ID_LABEL = 'com.docker.swarm.task.id'
export const TASK_NAME_LABEL = 'com.docker.swarm.task.name'

/** Marks a volume that a preview has created, and that nothing else has used (docs/previews.md). */
export const PREVIEW_LABEL = 'tsswarm.preview'
/** Marks a preview's copy that only its cleaning job may mount, and that job's mounts (docs/rehearse.md). */
export const SEALED_LABEL = 'tsswarm.sealed'
/** Names the stacks whose copied data a node's volume has, or its task reaches, with commas between them. */
export const COPY_LABEL = 'tsswarm.data-from'
/** Marks the service with which a stack cleans the copies that previews get. */
export const CLEANER_LABEL = 'tsswarm.cleans-previews'
/** Marks the job that the managers make of that service. The value is the preview's name. */
export const CLEANING_LABEL = 'tsswarm.cleaning'
/** Marks an internal network whose tasks get no way out through the ingress network either. */
export const CLOSED_LABEL = 'tsswarm.closed'
/** Marks a removed stack's network that the managers remove once its last task has ended. */
export const LEFTOVER_LABEL = 'tsswarm.leftover'
/** Marks a volume mount that stands in for the folder in its value (docs/folders.md). */
export const FOLDER_LABEL = 'tsswarm.folder'
/** Marks the empty volume that keeps services on one node, because they share a network namespace. */
export const SHARED_NETWORK_LABEL = 'tsswarm.shared-network'
/** Changes on a container whenever a deployment merges changed files into its folder's volume. */
export const MERGE_LABEL = 'tsswarm.folder-version'
/** Names the folder of the task's image whose files fill an anonymous volume. */
export const FILES_LABEL = 'tsswarm.files'
