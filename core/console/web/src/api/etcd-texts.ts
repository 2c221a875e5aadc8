// The errors that only their texts identify. etcd's protocol fixes these texts.

/** The password has changed, or a change of users or roles has outdated a JSON Web Token. */
export const isTokenOutdated = (message: string): boolean => message === "etcdserver: revision of auth store is old";

/** Takes a message without its origin. */
export const isPermissionDenied = (text: string): boolean => text === "permission denied";
