/* What each commit asks of the operating system and of the collector, called without a detour: for the compiled build
 * (docs/compiled.md). Where this is not built, those who call it do the same through ctypes, at
 * several times the cost of the call.
 *
 * None of these gives up the interpreter's lock: the sockets do not block. So one buffer serves all threads. */

#define PY_SSIZE_T_CLEAN
#include <Python.h>

#include <errno.h>
#include <sys/socket.h>
#ifdef __linux__
#include <sys/timerfd.h>
#endif

#ifndef MSG_NOSIGNAL /* macOS; Python ignores the signal by itself */
#define MSG_NOSIGNAL 0
#endif

static char buffer[256 * 1024];

static int
no_more(void)
{
    return errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR;
}

static int
check_count(const char *name, Py_ssize_t given, Py_ssize_t wanted)
{
    if (given == wanted)
        return 1;
    PyErr_Format(PyExc_TypeError, "%s() takes %zd arguments, not %zd", name, wanted, given);
    return 0;
}

static PyObject *
receive(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!check_count("receive", count, 2))
        return NULL;
    int descriptor = (int)PyLong_AsLong(arguments[0]);
    size_t size = PyLong_AsSize_t(arguments[1]);
    if (PyErr_Occurred())
        return NULL;
    ssize_t received = recv(descriptor, buffer, size < sizeof buffer ? size : sizeof buffer, MSG_DONTWAIT);
    if (received >= 0)
        return PyBytes_FromStringAndSize(buffer, received);
    if (no_more())
        Py_RETURN_NONE;
    return PyBytes_FromStringAndSize(NULL, 0);
}

static PyObject *
send_bytes(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    char *data;
    Py_ssize_t size;
    if (!check_count("send", count, 2) || PyBytes_AsStringAndSize(arguments[1], &data, &size) < 0)
        return NULL;
    int descriptor = (int)PyLong_AsLong(arguments[0]);
    if (PyErr_Occurred())
        return NULL;
    ssize_t sent = send(descriptor, data, size, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (sent >= 0)
        return PyLong_FromSsize_t(sent);
    if (no_more())
        return PyLong_FromLong(0);
    Py_RETURN_NONE;
}

#ifdef __linux__
static PyObject *
set_timer(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!check_count("set_timer", count, 2))
        return NULL;
    int descriptor = (int)PyLong_AsLong(arguments[0]);
    long long nanoseconds = PyLong_AsLongLong(arguments[1]);
    if (PyErr_Occurred())
        return NULL;
    struct itimerspec setting = {{0, 0}, {nanoseconds / 1000000000, nanoseconds % 1000000000}};
    if (timerfd_settime(descriptor, 0, &setting, NULL) < 0)
        return PyErr_SetFromErrno(PyExc_OSError);
    Py_RETURN_NONE;
}
#endif

static PyObject *
untrack(PyObject *module, PyObject *container)
{
    if (PyObject_IS_GC(container))
        PyObject_GC_UnTrack(container);
    Py_RETURN_NONE;
}

static PyObject *
untrack_each(PyObject *module, PyObject *containers)
{
    PyObject *iterator = PyObject_GetIter(containers), *container;
    if (iterator == NULL)
        return NULL;
    while ((container = PyIter_Next(iterator)) != NULL) {
        if (PyObject_IS_GC(container))
            PyObject_GC_UnTrack(container);
        Py_DECREF(container);
    }
    Py_DECREF(iterator);
    if (PyErr_Occurred())
        return NULL;
    Py_RETURN_NONE;
}

/* What sys._getframe() tells by raising an exception, which takes longer than all the rest of this file. */
static PyObject *
is_deeper_than(PyObject *module, PyObject *calls)
{
    PyThreadState *thread = PyThreadState_Get();
    long most = PyLong_AsLong(calls);
    if (PyErr_Occurred())
        return NULL;
#if PY_VERSION_HEX >= 0x030C0000
    return PyBool_FromLong(thread->py_recursion_limit - thread->py_recursion_remaining > most);
#else
    return PyBool_FromLong(thread->recursion_limit - thread->recursion_remaining > most);
#endif
}

static PyMethodDef functions[] = {
    {"receive", (PyCFunction)(void (*)(void))receive, METH_FASTCALL,
     "What has come on a socket, at most so many bytes; b\"\" at its end or for an error, None where nothing is there."},
    {"send", (PyCFunction)(void (*)(void))send_bytes, METH_FASTCALL,
     "How many bytes a socket took; None where the connection is broken."},
#ifdef __linux__
    {"set_timer", (PyCFunction)(void (*)(void))set_timer, METH_FASTCALL, "Have a timerfd ring after so many ns; 0: never."},
#endif
    {"is_deeper_than", is_deeper_than, METH_O, "Whether this thread is in more calls within each other than that."},
    {"untrack", untrack, METH_O, "Take one container away from the collector's sight."},
    {"untrack_each", untrack_each, METH_O, "The same for each of several."},
    {NULL, NULL, 0, NULL},
};

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT, "c_calls", "Calls into C for the compiled build.", -1, functions, NULL, NULL, NULL, NULL,
};

PyMODINIT_FUNC
PyInit_c_calls(void)
{
    return PyModule_Create(&definition);
}
