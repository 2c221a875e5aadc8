export type Queue = <T>(task: () => Promise<T>) => Promise<T>;

/** Runs only a few reads at a time, so that a write finds one of the browser's six connections free. */
export function createQueue(laneCount: number): Queue {
  const lanes: Promise<unknown>[] = Array(laneCount).fill(Promise.resolve());
  return (task) => {
    const result = Promise.resolve(lanes.shift()).then(task);
    lanes.push(result.catch(() => {}));
    return result;
  };
}
