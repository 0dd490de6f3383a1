// What a worker knows about an attempt before it calls the handler. A child of `pinfold work`, a
// worker in the application's process and the eager mode all receive it in this form.

/** @internal The part of a start that jobs of one submission mostly share. */
export interface Details {
  /** Other attempts can share this object. */
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  readonly max_attempts: number;
  readonly submitted_at_ms: number;
  /** Whether the job was submitted with `submitOnce`. */
  readonly submit_once?: boolean | undefined;
  /** For a job of `onFailure`, the name of the class of the failed job's exception. */
  readonly failure_type?: string | undefined;
}

/** @internal The core's `Start`, with the payload of its job. */
export interface Start extends Details {
  readonly id: string;
  readonly name: string;
  readonly attempt: number;
  readonly token: bigint;
  readonly payload: string | Buffer;
}
