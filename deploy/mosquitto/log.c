/* Writes to the log of Mosquitto.
 *
 * With `log_dest topic`, Mosquitto publishes the line at once, and asks the plugin about each subscriber. So the plugin
 * is called in the middle of its own work. It must then neither ask a node, which could log the next line, nor change
 * its state. */

#include "plugin.h"

#include <stdarg.h>

/* Mosquitto cuts a longer line. */
#define MAX_LINE_BYTES 1000

/* The plugins of all listeners share this flag, because each can be asked about the line of another. */
static bool is_writing;

void log_line(int level, const char *format, ...) {
    char line[MAX_LINE_BYTES];
    va_list values;
    va_start(values, format);
    vsnprintf(line, sizeof line, format, values);
    va_end(values);
    is_writing = true;
    mosquitto_log_printf(level, "portcullis: %s", line);
    is_writing = false;
}

/* Whether Mosquitto asks about a line of the plugin. */
bool is_logging(void) {
    return is_writing;
}
