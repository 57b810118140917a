// Read-only mode prevents accidental changes. It is stored per tab. With `petcd console --read-only`
// it is always on, and the server also rejects changes. Controls that write have the class `change`
// and are hidden. As a second safeguard, api.js does not send write requests.

const root = document.documentElement;
const listeners = [];

export const mode = {
  /** Whether the server enforces read-only mode. */
  isFixed: root.dataset.readOnly === "server",
  get isReadOnly() { return "readOnly" in root.dataset; },
  toggle() {
    if (this.isReadOnly) delete root.dataset.readOnly;
    else root.dataset.readOnly = "tab";
    sessionStorage.setItem("read-only", this.isReadOnly ? "yes" : "");
    listeners.forEach((listener) => listener());
  },
  /** Register a listener that is called when the mode is toggled. */
  listen(listener) { listeners.push(listener); },
};
if (!mode.isFixed && sessionStorage.getItem("read-only")) root.dataset.readOnly = "tab";

const READING = /^(console\/api\/(changes|children|search|check-yaml|audit-log|members|samples|doctor|usage|top|logout|recipes?|jobs)|v3\/(kv\/range|watch|lease\/(timetolive|leases)|cluster\/member\/list|maintenance\/(status|hash|hashkv|snapshot)|auth\/(authenticate|status|(user|role)\/(get|list)))$)/;

/** Return whether a request can modify the cluster. */
export const isChange = (path, body) => !READING.test(path) && !(path === "v3/maintenance/alarm" && body.action === "GET");
