/* The counters of step_meter.py. A trace function in Python takes longer than the traced code.
 *
 * The tracer calls hook(event, frame) only for these events:
 *   "begin", "end"  the event loop calls a callback, and the callback returns
 *   "call"          one of the callback's first calls
 *   "step"          a call of the scheduler's `begin_step`
 *   "limit"         the callback has reached the line limit
 */
#include <Python.h>

long lines; /* includes returns and exceptions */
static long lines_max, calls_max, limit, calls, depth;
static PyObject *step_code;

/* Allocated minus freed blocks. Unlike sys.getallocatedblocks(), this count omits other threads. */
long blocks;
static unsigned long metered_thread;
static const PyMemAllocatorDomain domains[2] = {PYMEM_DOMAIN_MEM, PYMEM_DOMAIN_OBJ};
static PyMemAllocatorEx originals[2];

static PyMemAllocatorEx *count(void *original, int change) {
    if (PyThread_get_thread_ident() == metered_thread)
        blocks += change;
    return original;
}

static void *counted_malloc(void *context, size_t size) {
    PyMemAllocatorEx *original = count(context, 1);
    return original->malloc(original->ctx, size);
}

static void *counted_calloc(void *context, size_t items, size_t size) {
    PyMemAllocatorEx *original = count(context, 1);
    return original->calloc(original->ctx, items, size);
}

static void *counted_realloc(void *context, void *block, size_t size) {
    PyMemAllocatorEx *original = count(context, block ? 0 : 1);
    return original->realloc(original->ctx, block, size);
}

static void counted_free(void *context, void *block) {
    PyMemAllocatorEx *original = count(context, block ? -1 : 0);
    original->free(original->ctx, block);
}

static int notify(PyObject *hook, const char *event, PyFrameObject *frame) {
    PyObject *result = PyObject_CallFunction(hook, "sO", event, frame);
    Py_XDECREF(result);
    return result ? 0 : -1;
}

static int trace(PyObject *hook, PyFrameObject *frame, int event, PyObject *argument) {
    if (event == PyTrace_CALL) {
        if (depth++ == 0) {
            limit = lines + lines_max;
            calls = 0;
            return notify(hook, "begin", frame);
        }
        PyObject *code = (PyObject *)PyFrame_GetCode(frame);
        Py_DECREF(code);
        if (code == step_code)
            return notify(hook, "step", frame);
        return calls++ < calls_max ? notify(hook, "call", frame) : 0;
    }
    if (depth == 0) /* a frame that was running when the tracer was installed */
        return 0;
    if (++lines == limit && notify(hook, "limit", frame))
        return -1;
    return event == PyTrace_RETURN && --depth == 0 ? notify(hook, "end", frame) : 0;
}

void install(PyObject *hook, PyObject *code, int most_lines, int most_calls) {
    step_code = code;
    lines_max = most_lines;
    calls_max = most_calls;
    depth = 0;
    metered_thread = PyThread_get_thread_ident();
    for (int i = 0; i < 2; i++) {
        PyMemAllocatorEx counted = {
            &originals[i], counted_malloc, counted_calloc, counted_realloc, counted_free};
        PyMem_GetAllocator(domains[i], &originals[i]);
        PyMem_SetAllocator(domains[i], &counted);
    }
    PyEval_SetTrace(trace, hook);
}

void uninstall(void) {
    PyEval_SetTrace(NULL, NULL);
    for (int i = 0; i < 2; i++)
        PyMem_SetAllocator(domains[i], &originals[i]);
}
