// The jobs that wait for a handler, ordered by priority and then by arrival.

export class Prefetched<T extends { readonly priority: number }> {
  /** The highest priority is first. */
  readonly #levels: { priority: number; tasks: Set<T> }[] = [];

  add(task: T): void {
    const { priority } = task;
    if (this.#tasksOf(priority)?.add(task)) return;
    this.#levels.push({ priority, tasks: new Set([task]) });
    this.#levels.sort((a, b) => b.priority - a.priority);
  }

  delete(task: T): void {
    this.#tasksOf(task.priority)?.delete(task);
  }

  first(): T | undefined {
    for (const { tasks } of this.#levels) for (const task of tasks) return task;
    return undefined;
  }

  #tasksOf(priority: number): Set<T> | undefined {
    return this.#levels.find((level) => level.priority === priority)?.tasks;
  }
}
