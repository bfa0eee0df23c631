// For tests only: the parts of wevtapi.dll that the agent uses, because Wine 8.0 has no event log.
// The log NAME is the file C:\events\NAME. Each line has an event's XML and, after a tab, its message.
#include <stdio.h>
#include <windows.h>
#include <winevt.h>

enum kind { QUERY = 1, EVENT, BOOKMARK, PROVIDER };
enum { MAX_EVENTS = 64, MAX_LINE = 1024 };

struct object {
    enum kind kind;
    int index, count, step;
    WCHAR lines[][MAX_LINE];
};

static struct object *create(enum kind kind, int lines) {
    struct object *object = calloc(1, sizeof *object + lines * sizeof *object->lines);
    object->kind = kind;
    return object;
}

static struct object *expect(EVT_HANDLE handle, enum kind kind) {
    struct object *object = handle;
    if (!object || object->kind != kind) abort();
    return object;
}

static BOOL fail(DWORD error) {
    SetLastError(error);
    return FALSE;
}

EVT_HANDLE WINAPI EvtQuery(EVT_HANDLE session, LPCWSTR name, LPCWSTR filter, DWORD flags) {
    char line[MAX_LINE];
    snprintf(line, sizeof line, "C:\\events\\%ls", name);
    FILE *file = fopen(line, "r");
    if (!file) {
        SetLastError(wcscmp(name, L"Security") ? ERROR_EVT_CHANNEL_NOT_FOUND : ERROR_ACCESS_DENIED);
        return NULL;
    }
    struct object *query = create(QUERY, MAX_EVENTS);
    while (query->count < MAX_EVENTS && fgets(line, sizeof line, file))
        MultiByteToWideChar(CP_UTF8, 0, line, -1, query->lines[query->count++], MAX_LINE);
    fclose(file);
    query->step = flags & EvtQueryReverseDirection ? -1 : 1;
    query->index = query->step < 0 ? query->count - 1 : 0;
    return query;
}

BOOL WINAPI EvtSeek(EVT_HANDLE handle, LONGLONG offset, EVT_HANDLE bookmark, DWORD timeout, DWORD flags) {
    struct object *query = expect(handle, QUERY);
    if (!query->count) return fail(ERROR_NOT_FOUND);
    query->index = min(expect(bookmark, BOOKMARK)->index + offset, query->count - 1);
    return TRUE;
}

BOOL WINAPI EvtNext(EVT_HANDLE handle, DWORD size, EVT_HANDLE *events, DWORD timeout, DWORD flags, PDWORD count) {
    struct object *query = expect(handle, QUERY);
    for (*count = 0; *count < size && query->index >= 0 && query->index < query->count; query->index += query->step) {
        struct object *event = events[(*count)++] = create(EVENT, 1);
        event->index = query->index;
        wcscpy(event->lines[0], query->lines[query->index]);
    }
    return *count || fail(ERROR_NO_MORE_ITEMS);
}

BOOL WINAPI EvtRender(EVT_HANDLE context, EVT_HANDLE handle, DWORD flags, DWORD bytes, PVOID buffer, PDWORD used, PDWORD count) {
    if (bytes < MAX_LINE * sizeof(WCHAR)) return fail(ERROR_INSUFFICIENT_BUFFER);
    if (flags == EvtRenderBookmark) {
        _itow(expect(handle, BOOKMARK)->index, buffer, 10);
    } else {
        WCHAR *line = expect(handle, EVENT)->lines[0];
        lstrcpynW(buffer, line, wcscspn(line, L"\t") + 1);
    }
    return TRUE;
}

EVT_HANDLE WINAPI EvtOpenPublisherMetadata(EVT_HANDLE session, LPCWSTR name, LPCWSTR file, LCID locale, DWORD flags) {
    return create(PROVIDER, 0);
}

BOOL WINAPI EvtFormatMessage(EVT_HANDLE provider, EVT_HANDLE event, DWORD id, DWORD count, PEVT_VARIANT values,
                             DWORD flags, DWORD size, LPWSTR buffer, PDWORD used) {
    expect(provider, PROVIDER);
    WCHAR *tab = wcschr(expect(event, EVENT)->lines[0], L'\t');
    if (!tab) return fail(ERROR_EVT_MESSAGE_NOT_FOUND);
    lstrcpynW(buffer, tab + 1, size);
    return !wcschr(buffer, L'%') || fail(ERROR_EVT_UNRESOLVED_VALUE_INSERT);
}

EVT_HANDLE WINAPI EvtCreateBookmark(LPCWSTR text) {
    struct object *bookmark = create(BOOKMARK, 0);
    bookmark->index = text ? _wtoi(text) : 0;
    return bookmark;
}

BOOL WINAPI EvtUpdateBookmark(EVT_HANDLE bookmark, EVT_HANDLE event) {
    expect(bookmark, BOOKMARK)->index = expect(event, EVENT)->index;
    return TRUE;
}

// The memory is kept, so that the use of a closed handle is detected.
BOOL WINAPI EvtClose(EVT_HANDLE handle) {
    struct object *object = handle;
    if (!object->kind) abort();
    object->kind = 0;
    return TRUE;
}
