# A project that consumes the installed package. It links the C example against the shared library,
# and the C++ example against both libraries.
cmake_minimum_required(VERSION 3.13)
project(hello C CXX)
# The C++ targets must raise the standard.
set(CMAKE_CXX_STANDARD 11)

find_package(Pinfold 0.2 REQUIRED)

add_executable(shared ${SOURCES}/hello.c)
target_link_libraries(shared Pinfold::pinfold)

add_executable(archive ${SOURCES}/hello.cpp)
target_link_libraries(archive Pinfold::cpp_static)

add_executable(wrapper ${SOURCES}/hello.cpp)
target_link_libraries(wrapper Pinfold::cpp)
