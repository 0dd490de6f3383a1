# A project that consumes the installed package. It links the C example against the shared library,
# and the C++ example against both libraries.

# IMPORTED_RUNTIME_ARTIFACTS needs this version. The package must also work with older policies.
cmake_minimum_required(VERSION 3.21)
cmake_policy(VERSION 3.13)
project(hello C CXX)
# The C++ targets must raise the standard.
set(CMAKE_CXX_STANDARD 11)

find_package(Pinfold 0.3 REQUIRED)

add_executable(shared ${SOURCES}/hello.c)
target_link_libraries(shared Pinfold::pinfold)

add_executable(archive ${SOURCES}/hello.cpp)
target_link_libraries(archive Pinfold::cpp_static)

add_executable(wrapper ${SOURCES}/hello.cpp)
target_link_libraries(wrapper Pinfold::cpp)

# The installed program can find the shared library only in its own tree.
if(APPLE)
  set_target_properties(shared PROPERTIES INSTALL_RPATH "@loader_path/../lib")
else()
  set_target_properties(shared PROPERTIES INSTALL_RPATH "$ORIGIN/../lib")
endif()
install(TARGETS shared RUNTIME DESTINATION bin)
install(IMPORTED_RUNTIME_ARTIFACTS Pinfold::pinfold LIBRARY DESTINATION lib COMPONENT library)
