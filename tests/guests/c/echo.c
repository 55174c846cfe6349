/* Echoes its input. */

#include <unistd.h>

int main(void) {
    static char bytes[65536];
    ssize_t count;
    while ((count = read(0, bytes, sizeof bytes)) > 0)
        for (ssize_t written = 0; written < count;) {
            ssize_t more = write(1, bytes + written, count - written);
            if (more < 0)
                return 1;
            written += more;
        }
    return count < 0;
}
