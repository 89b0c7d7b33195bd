// The entry point `flotilla-client/testing`: helpers for the tests of applications.

export { createJob, type JobFields } from "./testing/job.js";
export { type ServerOptions, startServer, type TestServer } from "./testing/server.js";
